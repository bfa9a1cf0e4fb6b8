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
CLIPPY := cargo clippy --workspace --all-targets -- -D warnings
# The crates that the simulation and the servers of `make test` share in an optimized build.
CORE := $(filter-out baton-sim,$(shell awk '/opt-level =/ { print $$1 }' tests/optimized.toml))
# Their own tests are not optimized, because that would take minutes. Without the simulation's feature of tokio, cargo
# would compile all that uses tokio a second time.
TEST_CORE := cargo test $(CORE:%=-p %) --features tokio/test-util
# Each command names all other packages. Otherwise their features would differ, and cargo would optimize CORE again.
OTHERS := --config tests/optimized.toml --workspace $(CORE:%=--exclude %)
TEST_OTHERS := cargo test $(OTHERS)
# The test programs of the package baton-tests.
LONG_SUITES := chaos interop
SHORT_SUITES := $(filter-out $(LONG_SUITES),$(shell awk -F'"' '/^\[\[test/ { getline; print $$2 }' tests/Cargo.toml))
LOGS := $(TARGET)/test-logs
# What only computes must not delay the processes under test. With a still lower priority their loads would starve it.
BESIDE := MAKEFLAGS= nice -n 5
# The commit of the release that `make upgrade` begins with.
RELEASE ?= d1835456
RELEASE_TESTS = BATON_RELEASE="$(TARGET)/releases/$(RELEASE)" cargo test --workspace --test upgrade -- --ignored --test-threads 1
# The targets of `make fuzz`.
FUZZ_TARGETS := remoting headers ha_packets records log files configuration

# People paste schedules, which contain special characters of the shell. So `make sim` reads SCHEDULE from its environment.
export SCHEDULE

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
build bench: BUILT := release

.PHONY: bench chaos fuzz failover model help build programs test interop-long lint demo up down sim mutants tools
.PHONY: upgrade release-fixtures released-programs
.PHONY: fast-try regressions on-linux lint-tools long-suites short-suites others-build core-build simulation crates

help:
	@echo "make demo    build, run a cluster of 3 controllers and 3 brokers, kill its master under load, show what became of every message"
	@echo "make up      build and leave such a cluster running; DIR=folder for its files"
	@echo "             FORM=dledger: the same two with a DLedger group, which needs no controllers"
	@echo "make fast-try  make up FORM=dledger, by the name of RocketMQ's script"
	@echo "make down    stop it"
	@echo "make build   optimized programs in $(TARGET)/release, for production and for measuring"
	@echo "make bench   baton-bench, which measures the figures of docs/BENCHMARKS.md, and how clients fare while another one attacks"
	@echo "make test    format, lints and all tests, with some seconds of mutations for each of the targets of make fuzz"
	@echo "make interop-long  the longer tests with RocketMQ's own programs, some of them with its servers for comparison"
	@echo "make failover  what Java's clients go through when brokers die, measured; ROW=name for one row, RUNS=20"
	@echo "make upgrade build the last release, and upgrade a cluster of it under load; RELEASE=commit for another one"
	@echo "make release-fixtures  RELEASE=commit FORMAT=3: let a new release write what make test opens from then on"
	@echo "make lint    format and lints only"
	@echo "make chaos   MINUTES=10 SEED=7: faults at random on real processes, their network, disks and clocks, under load; root and Linux"
	@echo "make fuzz    MINUTES=1 of bytes that nobody sane has written into each of: $(FUZZ_TARGETS)"
	@echo "make model   check the safety rules exhaustively, deeper than make test does"
	@echo "make sim     hunt lost messages in the simulation: SEEDS=1000 of them, from SEED=1 on; the first that breaks a rule is"
	@echo "             shrunk and told. SCHEDULE='seed 17; 3000 ms: kill B1 for 40 ms' (or a file) plays one as it says"
	@echo "make mutants plant bugs and count how many of them the simulation finds within SEEDS=1000 seeds, from SEED=1 on;"
	@echo "             MUTANT=SkipsCuts,TailsNotKept: only these"
	@echo "make regressions  plant the faults that Baton once had into a copy of the source: a test has to notice each; BUG=name"

# The programs report the commit with their version.
build: tools
	BATON_COMMIT=$$(git describe --always --dirty 2>/dev/null) cargo build --release --workspace --bins

bench: build
	@"$(TARGET)/release/baton-bench" --help

# Unoptimized programs, which are built quickly.
programs: tools
	cargo build --workspace --exclude baton-bench --bins

# The long suites mostly wait. So everything else is built and run beside them, and prints its lines at the end.
test: on-linux lint-tools
	cargo fmt --all --check
	cargo build $(OTHERS) --lib --bins $(addprefix --test ,$(LONG_SUITES) $(SHORT_SUITES))
	@rm -rf "$(LOGS)" && mkdir "$(LOGS)" && echo "Only the long suites print here at once. The others write to $(LOGS)."
	@$(MAKE) --no-print-directory -j4 -k long-suites short-suites simulation crates; status=$$?; \
		(cd "$(LOGS)" && cat simulation.log short-suites.log crates.log); \
		[ $$status = 0 ] || sh tests/failures.sh "$(LOGS)"/*.log; exit $$status

# The tests' clusters mostly wait, so three of them fit on two cores (`three_at_a_time`).
long-suites short-suites crates: export RUST_TEST_THREADS = $(shell echo $$(( $$(nproc) > 3 ? $$(nproc) : 3 )))

# Without MAKEFLAGS, cargo does not take the jobs of make for its own limit.
long-suites:
	MAKEFLAGS= bash -o pipefail -c \
		'$(TEST_OTHERS) $(LONG_SUITES:%=--test %) --no-fail-fast 2>&1 | tee "$(LOGS)/$@.log"'

short-suites:
	@MAKEFLAGS= BATON_FUZZ_MINUTES=0.05 $(TEST_OTHERS) $(SHORT_SUITES:%=--test %) --no-fail-fast >"$(LOGS)/$@.log" 2>&1

# Cargo holds its lock for minutes here. The suites need it for a second, so they go first.
# The wait checks nothing: if it times out, the run is only slower.
others-build:
	@timeout 60 sh -c 'until [ "$$(grep -ls Finished "$(LOGS)"/*-suites.log | wc -l)" = 2 ]; do sleep 0.2; done' || true
	@$(BESIDE) $(TEST_OTHERS) --lib --bins --test sim --test model --no-run >"$(LOGS)/simulation.log" 2>&1

core-build: others-build
	@$(BESIDE) $(TEST_CORE) --no-run >"$(LOGS)/crates.log" 2>&1

# The crates' tests and clippy often leave a core idle, so the simulation runs beside them.
simulation: core-build
	@$(BESIDE) $(TEST_OTHERS) --test sim --test model --no-fail-fast >>"$(LOGS)/$@.log" 2>&1

crates: core-build
	@exec >>"$(LOGS)/$@.log" 2>&1; status=0; \
		MAKEFLAGS= $(TEST_CORE) --no-fail-fast || status=$$?; \
		MAKEFLAGS= $(TEST_OTHERS) --lib --bins --no-fail-fast || status=$$?; \
		MAKEFLAGS= $(TEST_OTHERS) --doc --exclude baton-preload || status=$$?; \
		$(BESIDE) $(CLIPPY) && exit $$status

interop-long: programs
	cargo test -p baton-tests --test interop -- --ignored --skip failover_figures --nocapture

# Measures the table of docs/FAILOVER.md, with RocketMQ's servers for comparison. With RUNS=20 it takes more than a quarter of an hour.
failover: build
	RUNS=$(or $(RUNS),20) ROW=$(ROW) cargo test --release -p baton-tests --test interop -- --ignored failover_figures --nocapture

upgrade: released-programs
	$(RELEASE_TESTS) rolling

release-fixtures: released-programs
	BATON_FORMAT=$(FORMAT) $(RELEASE_TESTS) record

released-programs: programs
	sh tests/upgrade/build-release.sh $(RELEASE) "$(TARGET)/releases/$(RELEASE)"

lint: lint-tools
	cargo fmt --all --check
	$(CLIPPY)

# The same seed gives the same faults, but real processes may react differently each time.
# CONTROL=java strikes RocketMQ's own servers, and counts what they lose.
# BATON_KEEP=1 keeps the folder of a run that failed, and of a run with RocketMQ's servers.
chaos: programs
	cargo build -p baton-preload
	BATON_CHAOS_MINUTES=$(or $(MINUTES),10) BATON_CHAOS_SEED=$(SEED) BATON_CHAOS_CONTROL=$(CONTROL) cargo test -p baton-tests --test chaos faults_at_random -- --nocapture

# Uses libFuzzer if cargo-fuzz and a nightly compiler are installed. Otherwise it does the same as `make test`, for longer.
fuzz: tools
	@if cargo +nightly fuzz --version >/dev/null 2>&1; then \
		set -e; for target in $(FUZZ_TARGETS); do \
			mkdir -p fuzz/found/$$target; \
			cargo +nightly fuzz run $$target fuzz/found/$$target fuzz/corpus/$$target -- -max_total_time=$$(( $(or $(MINUTES),1) * 60 )) -max_len=65536; \
		done; \
	else \
		echo "Without libFuzzer: install it with 'rustup toolchain install nightly' and 'cargo install cargo-fuzz' for a fuzzer that sees the code."; \
		BATON_FUZZ_MINUTES=$(or $(MINUTES),1) cargo test --profile optimized-tests -p baton-tests --test fuzz -- --nocapture; \
	fi

# Takes minutes. `make test` checks only the smaller bounds.
model: tools
	BATON_MODEL_DEEP=1 $(TEST_OTHERS) --test model -- --nocapture

# A seed takes one to two seconds of one core. For a seed that breaks a rule it prints every event.
sim: tools
ifdef SCHEDULE
	@BATON_SIM_SCHEDULE="$$SCHEDULE" BATON_SIM_MUTANT=$(MUTANT) \
		$(TEST_OTHERS) --test sim test_one_schedule -- --nocapture
else
	BATON_SIM_SEEDS=$(or $(SEEDS),1000) BATON_SIM_SEED=$(or $(SEED),1) \
		$(TEST_OTHERS) --test sim no_seed -- --nocapture
endif

# Prints the table even if a bug was missed, because then it is needed most.
mutants: tools
	@table="$$(mkdir -p "$(TARGET)" && cd "$(TARGET)" && pwd)/mutants.txt"; rm -f "$$table"; \
		BATON_SIM_MUTANT_SEEDS=$(or $(SEEDS),1000) BATON_SIM_SEED=$(or $(SEED),1) BATON_SIM_MUTANT=$(MUTANT) \
		BATON_SIM_TABLE="$$table" $(TEST_OTHERS) --test sim planted -- --nocapture >&2; \
		status=$$?; [ ! -f "$$table" ] || cat "$$table"; exit $$status

regressions: tools
	BATON_BUGS=$(BUG) cargo test --workspace --exclude baton-sim --test planted -- --ignored --nocapture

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
