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
PACKED = $(or $(PROGRAM),$(TARGET)/$(if $(PGO),profile-guided,release)/baton)
# Runs the targets that are more than a line or two. `cargo run` would give it variables that make cargo build anew.
XTASK := cargo build -q -p xtask && "$(DEBUG)/xtask"
# The commit of the release that `make upgrade` begins with.
RELEASE ?= 8e7528b1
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
export PROTOC ?= $(CURDIR)/scripts/protoc-as-3.sh
endif

# What `tools` prepares: the programs in a folder of TARGET, or something else.
BUILT := other
programs: BUILT := debug
build bench packed-program: BUILT := release

.PHONY: bench chaos fuzz failover grpc-cost model help build programs test interop-long lint demo up down sim mutants tools
.PHONY: fast-try regressions on-linux lint-tools advisories check upgrade release-fixtures released-programs
.PHONY: test-long second-tier large book dev picture dist image dist-test packed-program versus elections operations sim-operations zones

define HELP
Run
  dev           nameserver, broker, gRPC and console in one process
  demo          kill a cluster's master under load, and account for every message
  up, down      start and stop such a cluster (DIR=folder, FORM=dledger; also fast-try)
Build
  build         optimized programs in target/release
  dist, image   a tarball and a .deb; a container image (PGO=1 is faster; PROGRAM=path compiles nothing)
  book          the manual as a book with search; `picture` takes the console's picture
Test
  lint, check   format and lints; with the crates' own tests, before each commit
  advisories    known faults of the crates that Baton uses; needs GitHub
  test          also the simulation and the first tier of real processes (ONLY=name)
  test-long     the second tier, and then each of the following, for some hours:
    sim           simulated clusters (SEEDS=1000 SEED=1, or SCHEDULE='seed 17')
    chaos         faults at random on real processes, as root (MINUTES=10 SEED=7)
    operations    the manual's commands in any order (SEEDS=100 SEED=1, or STEPS='Expire; Consume'; also sim-operations)
    large         20 GB through packs, and a million first messages, on optimized programs
    interop-long  RocketMQ's own programs and further SDKs (ONLY=name)
    upgrade       from the last release, under load (RELEASE=commit; also release-fixtures)
    model, fuzz   the safety rules, exhaustively; changed bytes (MINUTES=1)
    mutants       bugs planted in the simulation (MUTANT=name); `regressions`: in the source
    dist-test     each package, installed, as root (ONLY='tarball deb image compose chart cargo')
Measure, as docs/BENCHMARKS.md describes
  bench, versus        Baton alone; beside RocketMQ, Kafka and NATS
  failover, grpc-cost  what clients go through; processor time for a gRPC message
  zones                sends and failovers between three zones
  elections            other election systems under the same faults (SEEDS=20 TRACE=bully)
endef

help: export TEXT = $(HELP)
help:
	@echo "$$TEXT"

# The programs report the commit with their version.
WITH_COMMIT := BATON_COMMIT=$$(git describe --always --dirty 2>/dev/null)
BUILD_PROFILE_GUIDED := $(WITH_COMMIT) sh scripts/profile-guided-build.sh "$(TARGET)/profile-guided"
BUILD_RELEASE := $(WITH_COMMIT) cargo build --release --workspace --exclude xtask --exclude baton-elections

build: tools
	$(BUILD_RELEASE) --bins

packed-program: $(if $(PROGRAM),,tools)
	$(if $(PROGRAM),,$(if $(PGO),$(BUILD_PROFILE_GUIDED),$(BUILD_RELEASE) --bin baton))

dist: packed-program
	@sh dist/tarball/build.sh "$(PACKED)" "$(DIST)"
	@sh dist/deb/build.sh "$(PACKED)" "$(DIST)"

image: packed-program
	@sh dist/image/build.sh "$(PACKED)" "$(DIST)"

dist-test: export BATON_CARGO_TARGET ?= $(TARGET)/cargo-install
dist-test: export BATON_RELEASE = $(TARGET)/releases/$(RELEASE)
# The chart's tests upgrade from the last release.
dist-test: dist image $(if $(filter chart%,$(or $(ONLY),chart)),released-programs)
	@sh tests/dist/run.sh "$(DIST)" $(ONLY)

bench: build
	@"$(TARGET)/release/baton-bench" --help

# Prints Baton's targets as ratios, at its default settings: to the durable limit, and to peers with and without a sync.
# Needs Linux, Python, Go, Maven, and 32 GB in OUT. It measures ROUNDS of SECONDS, and warms each JVM for at most WARM.
# ONLY='nats limit' has all rows without the JVMs, and ONLY='shapes kafka rocketmq' adds these. ONLY also takes the groups
# shapes, proxy, features, consumers, latency, slow and replica, and the scenarios of the rows, as in ONLY='4x16 limit'.
# The report has all runs in OUT/runs. They are repeated only for another program or other SECONDS, or if you delete them.
versus: packed-program
	@python3 -Bu bench/versus/versus.py "$(PACKED)" "$(or $(OUT),$(TARGET)/versus)" --only "$(ONLY)" \
		--rounds $(or $(ROUNDS),3) --seconds $(or $(SECONDS),10) --warm $(or $(WARM),120)

# Unoptimized programs, which are built quickly.
programs: tools
	cargo build --workspace --exclude xtask --exclude baton-elections --lib --bins

check second-tier: on-linux lint-tools
	@$(XTASK) $@

test interop-long: on-linux lint-tools
	@$(XTASK) $@ "$(ONLY)"

# One after another, because each needs the machine. A failure does not keep the others from running.
test-long:
	@$(MAKE) --no-print-directory -j1 --keep-going second-tier sim sim-operations chaos operations large interop-long upgrade model fuzz mutants regressions dist-test

# Measures the tables of Java clients and gRPC SDKs in docs/BENCHMARKS.md, with RocketMQ's servers for comparison. With RUNS=20 it takes more than a quarter of an hour.
# ROW=name or ROW=sdk measures a part. ROW=host measures the loss of whole hosts instead, as root; tests/interop/host_loss.rs has its options.
failover: build
	RUNS=$(or $(RUNS),$(if $(filter host,$(ROW)),5,20)) ROW=$(ROW) cargo test --release -p baton-tests --test interop -- --ignored failover_figures --nocapture --test-threads 1

grpc-cost: build
	WARM=$(or $(WARM),90) cargo test --release -p baton-tests --test interop -- --ignored cost_figures --nocapture

upgrade: released-programs
	$(RELEASE_TESTS) rolling

# With RELEASE=commit FORMAT=number a release writes what `make test` opens from then on.
release-fixtures: released-programs
	BATON_FORMAT=$(FORMAT) $(RELEASE_TESTS) record

released-programs: programs
	sh tests/upgrade/build-release.sh $(RELEASE) "$(TARGET)/releases/$(RELEASE)"

lint: lint-tools
	@$(XTASK) lint

# No part of `make test`, because RustSec's database is on GitHub, and changes without a commit here.
advisories:
	@deny=$$(sh scripts/tool.sh cargo-deny 0.19.0) && "$$deny" --workspace --locked check advisories

# The same seed gives the same faults, but real processes may react differently each time.
# CONTROL=java strikes RocketMQ's own servers, and counts what they lose.
# BATON_KEEP=1 keeps the folder of a run that failed, and of a run with RocketMQ's servers.
chaos: programs
	BATON_CHAOS_MINUTES=$(or $(MINUTES),10) BATON_CHAOS_SEED=$(SEED) BATON_CHAOS_CONTROL=$(CONTROL) cargo test -p baton-tests --test chaos faults_at_random -- --nocapture

# A seed takes some ten seconds on real processes. SHRINK=0 reports a failure at once, and SECONDS=10 shortens the wait for
# a message. BATON_PROGRAMS=folder tries the programs of another release.
WITH_STEPS = BATON_OPERATIONS_STEPS='$(STEPS)' BATON_OPERATIONS_SEED=$(SEED) BATON_OPERATIONS_SHRINK=$(SHRINK) BATON_OPERATIONS_SECONDS=$(SECONDS)
operations: programs
	$(WITH_STEPS) BATON_OPERATIONS_SEEDS=$(or $(SEEDS),100) cargo test -p baton-tests --test operations no_order_of -- --nocapture

sim-operations: tools
	@export $(WITH_STEPS) BATON_OPERATIONS_SEEDS=$(or $(SEEDS),1000) && $(XTASK) optimized --test sim no_order_of -- --nocapture

# As root. The longest step watches for needless elections for MINUTES.
zones: export BATON_PROGRAMS = $(TARGET)/release
zones: build
	@export MINUTES=$(or $(MINUTES),10) && $(XTASK) optimized --test chaos -- --ignored zone_figures --nocapture

# Each of the million messages creates a queue, for which a disk would take an hour and more.
large: export BATON_PROGRAMS = $(TARGET)/release
large: build
	@$(XTASK) optimized --test chaos -- --ignored after_20_gb --test-threads 1
	@export TMPDIR=/dev/shm && $(XTASK) optimized --test chaos -- --ignored none_of_a_million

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

# BUG=name tries one.
regressions: tools
	BATON_BUGS=$(BUG) cargo test --workspace --exclude baton-sim --test planted -- --ignored --nocapture

book:
	@mdbook=$$(sh scripts/tool.sh mdbook 0.5.2) && python3 -B dist/book/build.py "$$mdbook" "$(TARGET)/book"

picture: programs
	cargo test -p baton-tests --test operator -- --ignored console::picture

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
	@sh scripts/before-build.sh "$(TARGET)" $(BUILT)

lint-tools: tools
	@{ cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || \
		{ echo "rustfmt or clippy is missing: run 'rustup component add rustfmt clippy', then run make again." >&2; exit 1; }

on-linux:
	@[ "$$(uname -s)" = Linux ] || { echo "The tests need Linux: use a Linux container or virtual machine." >&2; exit 1; }
