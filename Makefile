# `make help` lists the targets.

SHELL := /bin/sh
TARGET := $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)
# Overrides a folder in cargo's configuration, because the recipes run programs from TARGET.
export CARGO_TARGET_DIR := $(TARGET)
# The programs that `make test`, `make demo` and `make up` run.
DEBUG := $(TARGET)/debug
# The folder of the cluster that `make up` starts and `make down` stops.
DIR ?= $(TARGET)/quick-start
# What `make demo` and `make up` start: `controllers` and brokers, or the brokers of a `dledger` group.
FORM ?= controllers
# Where the packages go, and the program in them. With PROGRAM=path nothing is compiled.
DIST ?= $(TARGET)/dist
PACKED = $(or $(PROGRAM),$(TARGET)/release/baton)
# Runs the targets that are more than a line or two. `cargo run` would give it variables that make cargo build anew.
XTASK := cargo build -q -p xtask && "$(DEBUG)/xtask"
# The commit of the release that `make upgrade` begins with.
RELEASE ?= 36649aaa
RELEASE_TESTS = BATON_RELEASE="$(TARGET)/releases/$(RELEASE)" cargo test --workspace --test upgrade -- --ignored --test-threads 1

# The settings of the simulation. People paste schedules, which contain special characters of the shell.
sim mutants: export BATON_SIM_SEED = $(or $(SEED),1)
sim mutants: export BATON_SIM_MUTANT = $(MUTANT)
mutants: export BATON_SIM_MUTANT_SEEDS = $(or $(SEEDS),1000)
ifdef SCHEDULE
sim: export BATON_SIM_SCHEDULE = $(value SCHEDULE)
else
sim: export BATON_SIM_SEEDS = $(or $(SEEDS),1000)
endif
model: export BATON_MODEL_DEEP = 1

# Other projects set these for the crate librocksdb-sys. They would make it use another RocksDB than controller/rocksdb.
unexport ROCKSDB_COMPILE ROCKSDB_INCLUDE_DIR ROCKSDB_STATIC
# With this, cargo would put the programs into another folder than the recipes run them from.
unexport CARGO_BUILD_TARGET

# On Apple Silicon the build of the crate raft-proto brings no protoc, and refuses today's versions.
ifeq ($(shell uname -sm),Darwin arm64)
export PROTOC ?= $(CURDIR)/bin/protoc-as-3.sh
endif

# What `tools` prepares: the programs in a folder of TARGET, or something else.
BUILT := other
programs: BUILT := debug
build bench packed-program: BUILT := release

.PHONY: bench chaos fuzz failover grpc-cost model help build programs test interop-long lint demo up down sim mutants tools
.PHONY: fast-try regressions on-linux lint-tools check upgrade release-fixtures released-programs
.PHONY: book dev picture dist image dist-test packed-program versus elections

help:
	@echo "make dev     build and run baton dev: nameserver, broker, gRPC and console in one process"
	@echo "make demo    build, run a cluster of 3 controllers and 3 brokers, kill its master under load, show what became of every message"
	@echo "make up      build and leave such a cluster running; DIR=folder for its files"
	@echo "             FORM=dledger: the same two with a DLedger group, which needs no controllers"
	@echo "make fast-try  make up FORM=dledger, by the name of RocketMQ's script"
	@echo "make down    stop it"
	@echo "make build   optimized programs in $(TARGET)/release, for production and for measuring"
	@echo "make dist    a tarball and a .deb in $(DIST); PROGRAM=path packs that baton and compiles nothing"
	@echo "make image   a container image in the same folder, for docker load"
	@echo "make dist-test  install and run the packages; as root. ONLY='tarball deb image compose chart cargo' for some"
	@echo "make book    the manual as a book with search, in $(TARGET)/book; installs mdBook, and needs Python"
	@echo "make picture take the README's picture of the console"
	@echo "make bench   baton-bench, which measures the figures of docs/BENCHMARKS.md, and how clients fare while another one attacks"
	@echo "make versus  Baton beside RocketMQ, Kafka, NATS and the machine's limit; needs Linux, Python, Maven, Go and 15 GB in OUT=folder"
	@echo "             ROUNDS=5 of SECONDS=5, after at most WARM=180 seconds for each JVM; PROGRAM=path compiles no baton"
	@echo "             ONLY='shapes batch read queues sync' for some scenarios, ONLY='4x16 nats' for one shape and one peer"
	@echo "make check   before a commit: format, lints and the crates' own tests, without clusters"
	@echo "make test    format, lints and all tests, with some seconds of mutations for each of the targets of make fuzz"
	@echo "make interop-long  the longer tests with RocketMQ's own programs, some of them with its servers for comparison"
	@echo "make failover  what Java's clients and the gRPC SDKs go through when brokers die; RUNS=20, ROW=name or ROW=sdk for a part"
	@echo "make grpc-cost  processor time for a gRPC message, in Baton and in RocketMQ's proxy and broker; WARM=90 seconds"
	@echo "make upgrade build the last release, and upgrade a cluster of it under load; RELEASE=commit for another one"
	@echo "make release-fixtures  RELEASE=commit FORMAT=3: let a new release write what make test opens from then on"
	@echo "make lint    format and lints only"
	@echo "make chaos   MINUTES=10 SEED=7: faults at random on real processes, their network, disks and clocks, under load; root and Linux"
	@echo "make fuzz    MINUTES=1 of bytes that nobody sane has written into each target of fuzz/fuzz_targets"
	@echo "make model   check the safety rules exhaustively, deeper than make test does"
	@echo "make elections  Bully, Paxos, ZAB, Raft, Zen, MongoDB, Kafka, Eureka and Baton under the same faults, SEEDS=20 of each kind;"
	@echo "             TRACE=bully draws the shortest run in which that model fails"
	@echo "make sim     hunt lost messages in the simulation: SEEDS=1000 of them, from SEED=1 on; the first that breaks a rule is"
	@echo "             shrunk and told. SCHEDULE='seed 17; 3000 ms: kill B1 for 40 ms' (or a file) plays one as it says"
	@echo "make mutants plant bugs and count how many of them the simulation finds within SEEDS=1000 seeds, from SEED=1 on;"
	@echo "             MUTANT=SkipsCuts,TailsNotKept: only these"
	@echo "make regressions  plant the faults that Baton once had into a copy of the source: a test has to notice each; BUG=name"

# The programs report the commit with their version.
BUILD_RELEASE := BATON_COMMIT=$$(git describe --always --dirty 2>/dev/null) cargo build --release --workspace --exclude xtask --exclude baton-elections

build: tools
	$(BUILD_RELEASE) --bins

packed-program: $(if $(PROGRAM),,tools)
	$(if $(PROGRAM),,$(BUILD_RELEASE) --bin baton)

dist: packed-program
	@sh dist/tarball/build.sh "$(PACKED)" "$(DIST)"
	@sh dist/deb/build.sh "$(PACKED)" "$(DIST)"

image: packed-program
	@sh dist/image/build.sh "$(PACKED)" "$(DIST)"

dist-test: export BATON_CARGO_TARGET ?= $(TARGET)/cargo-install
dist-test: dist image
	@sh tests/dist/run.sh "$(DIST)" $(ONLY)

bench: build
	@"$(TARGET)/release/baton-bench" --help

versus: packed-program
	@python3 -Bu tests/versus/versus.py "$(PACKED)" "$(or $(OUT),$(TARGET)/versus)" --only "$(ONLY)" \
		--rounds $(or $(ROUNDS),5) --seconds $(or $(SECONDS),5) --warm $(or $(WARM),180)

# Unoptimized programs, which are built quickly.
programs: tools
	cargo build --workspace --exclude xtask --exclude baton-elections --lib --bins

test check: on-linux lint-tools
	@$(XTASK) $@

interop-long: programs
	cargo test -p baton-tests --test interop -- --ignored --skip failover_figures --skip cost_figures --nocapture

# Measures the tables of Java clients and gRPC SDKs in docs/BENCHMARKS.md, with RocketMQ's servers for comparison. With RUNS=20 it takes more than a quarter of an hour.
failover: build
	RUNS=$(or $(RUNS),20) ROW=$(ROW) cargo test --release -p baton-tests --test interop -- --ignored failover_figures --nocapture

grpc-cost: build
	WARM=$(or $(WARM),90) cargo test --release -p baton-tests --test interop -- --ignored cost_figures --nocapture

upgrade: released-programs
	$(RELEASE_TESTS) rolling

release-fixtures: released-programs
	BATON_FORMAT=$(FORMAT) $(RELEASE_TESTS) record

released-programs: programs
	sh tests/upgrade/build-release.sh $(RELEASE) "$(TARGET)/releases/$(RELEASE)"

lint: lint-tools
	@$(XTASK) lint

# The same seed gives the same faults, but real processes may react differently each time.
# CONTROL=java strikes RocketMQ's own servers, and counts what they lose.
# BATON_KEEP=1 keeps the folder of a run that failed, and of a run with RocketMQ's servers.
chaos: programs
	BATON_CHAOS_MINUTES=$(or $(MINUTES),10) BATON_CHAOS_SEED=$(SEED) BATON_CHAOS_CONTROL=$(CONTROL) cargo test -p baton-tests --test chaos faults_at_random -- --nocapture

fuzz: tools
	@$(XTASK) fuzz $(or $(MINUTES),1)

# Takes minutes. `make test` checks only the smaller bounds.
model: tools
	@$(XTASK) optimized --test model -- --nocapture

# A seed takes one to two seconds of one core. For a seed that breaks a rule it prints every event.
sim: tools
	@$(XTASK) optimized --test sim $(if $(value SCHEDULE),test_one_schedule,no_seed) -- --nocapture

# The lab reads SEEDS and TRACE from its environment.
elections: tools
	cargo build --workspace --exclude xtask --bin baton-elections
	@"$(DEBUG)/baton-elections"

mutants: tools
	@$(XTASK) mutants

regressions: tools
	BATON_BUGS=$(BUG) cargo test --workspace --exclude baton-sim --test planted -- --ignored --nocapture

book:
	@mdbook=$$(sh dist/book/mdbook.sh) && python3 -B dist/book/build.py "$$mdbook" "$(TARGET)/book"

picture: programs
	cargo test -p baton-tests --test page -- --ignored console::picture

dev: programs
	@"$(DEBUG)/baton" dev

demo: programs
	@"$(DEBUG)/mqbench" demo --form $(FORM)

up: programs
	@"$(DEBUG)/mqbench" up --dir "$(DIR)" --form $(FORM)

fast-try:
	@$(MAKE) --no-print-directory up FORM=dledger

down:
	@[ -x "$(DEBUG)/mqbench" ] || { echo "There is no cluster to stop: 'make up' has not run with $(TARGET)." >&2; exit 1; }
	@"$(DEBUG)/mqbench" down --dir "$(DIR)"

tools:
	@sh bin/before-build.sh "$(TARGET)" $(BUILT)

lint-tools: tools
	@{ cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || \
		{ echo "rustfmt or clippy is missing: run 'rustup component add rustfmt clippy', then run make again." >&2; exit 1; }

on-linux:
	@[ "$$(uname -s)" = Linux ] || { echo "The tests need Linux: use a Linux container or virtual machine." >&2; exit 1; }
