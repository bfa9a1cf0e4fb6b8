#!/bin/sh
# Usage: profile-guided-build.sh FOLDER
# Builds a program that counts its branches, loads a cluster of it, and builds FOLDER/baton with these counts.
set -eu
folder=$1
host=$(rustc -vV | sed -n 's/^host: //p')
built=$CARGO_TARGET_DIR/$host/release/baton

# The format of the counts changes with LLVM's version, so only the compiler's own tool reads them.
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
if [ ! -x "$profdata" ]; then
    echo "llvm-profdata is missing: run 'rustup component add llvm-tools', then run make again." >&2
    exit 1
fi

mkdir -p "$folder"
folder=$(realpath "$folder")
work=$(mktemp -d "$folder/work.XXXXXX")
export LLVM_PROFILE_FILE="$work/counts/%m.profraw"
clean_up() {
    [ ! -d "$work/cluster" ] || "$work/mqbench" down --dir "$work/cluster" >/dev/null
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

# With --target the option does not reach build scripts, and the ordinary optimized build stays as it is.
build_with() {
    RUSTFLAGS="${RUSTFLAGS:-} $1" cargo build --release --target "$host" \
        --workspace --exclude xtask --exclude baton-elections --bin baton
}

load() {
    "$work/mqbench" "$@" --topic training --size 1024 --duration 2s --send-timeout 20s >/dev/null
}

train() {
    for name in mqbench mqbroker mqcontroller mqnamesrv; do
        ln "$built" "$work/$name"
    done
    "$work/mqbench" up --dir "$work/cluster" >"$work/up.txt"
    NAMESRV_ADDR=$(sed -n 's/^ *export NAMESRV_ADDR=//p' "$work/up.txt")
    export NAMESRV_ADDR
    load send --producers 8 --inflight 1
    load send --inflight 16
    load send --inflight 16 --grpc
    for consumer in pull pop grpc; do
        load end-to-end --consumer $consumer
        load end-to-end --consumer $consumer --rate 1000
    done
    # A server writes its counts when it ends.
    "$work/mqbench" down --dir "$work/cluster"
}

# With counters rustc keeps unused code, but RocksDB's refers to parts that controller/rocksdb leaves out.
build_with "-Cprofile-generate -Clink-arg=-Wl,--gc-sections"
train
"$profdata" merge --output "$work/baton.profdata" "$work/counts"
build_with "-Cprofile-use=$work/baton.profdata"
cp "$built" "$folder/baton"
