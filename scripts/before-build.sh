#!/bin/sh
# Usage: before-build.sh TARGET_FOLDER debug|release|other
# Checks that everything the build needs is installed. If something is missing, one line says how to get it.
# Only libclang is installed here, where there is apt-get.
# Before a first build it downloads the Rust crates. For the programs (debug, release) it prints how long the build takes.
set -eu
target=$1 profile=$2
# Cargo.toml names the same version.
OLDEST_RUST=100
# MiB of memory for each part of RocksDB that is being compiled, and the number of parts. g++ 12 takes some 1,250 MiB,
# but not for all parts at the same moment.
PART_MIB=1000 PARTS=8

fail() {
    printf '%s\n' "$1" >&2
    exit 1
}

system=$(uname -sm)
case $system in
Linux* | Darwin*) ;;
*) fail "Baton is built on Linux and macOS, not on $system: use a Linux container or virtual machine." ;;
esac

command -v cargo >/dev/null ||
    fail "Rust is missing: install it as https://rustup.rs says, or with the package manager, then run make again."

version=$(cargo --version 2>/dev/null) ||
    fail "cargo does not start: run 'rustup default stable', then run make again."
minor=$(echo "$version" | sed -n 's/^cargo 1\.\([0-9]*\).*/\1/p')
[ "${minor:-$OLDEST_RUST}" -ge "$OLDEST_RUST" ] ||
    fail "Rust 1.$minor is too old, 1.$OLDEST_RUST is needed: run 'rustup update', or see https://rustup.rs."

host=$(rustc -vV 2>/dev/null) ||
    fail "rustc does not start: run 'rustup default stable', or install Rust as https://rustup.rs says."
host=$(echo "$host" | sed -n 's/^host: //p')
case $host in
*-musl) fail "Rust for musl cannot load libclang, which the build needs: use a system with glibc, such as Debian." ;;
esac
[ -z "${RUSTC_WRAPPER:-}" ] || command -v "$RUSTC_WRAPPER" >/dev/null ||
    fail "RUSTC_WRAPPER names '$RUSTC_WRAPPER', which is missing: install it, or unset the variable, then run make again."

# CXX may also contain a wrapper and options, as in `ccache g++ -m64`.
compiler=${CXX:-c++}
command -v "${compiler%% *}" >/dev/null ||
    fail "The C++ compiler '${compiler%% *}' is missing: install g++ or clang, or name one in CXX, then run make again."
command -v cc >/dev/null ||
    fail "The linker 'cc' is missing: install gcc or clang, then run make again."

c_compiler=${CC:-cc}
$c_compiler --version >/dev/null 2>&1 ||
    fail "The C compiler '$c_compiler' is missing: install gcc or clang, or name one in CC, then run make again."

# macOS has the commands c++ and cc even without a compiler.
compiler="$compiler${CXXFLAGS:+ $CXXFLAGS}"
cure="install GCC 16 with its standard library, name it in CXX"
[ "${system%% *}" = Linux ] || cure="run 'xcode-select --install'"
echo 'enum class E { a }; int main() { using enum E; }' |
    $compiler -std=c++20 -x c++ -include span -include chrono -fsyntax-only - >/dev/null 2>&1 ||
    fail "'$compiler' cannot compile C++20: $cure, then run make again."

# The build of the crate raft-proto brings a protoc for the other systems.
[ "$system" != "Darwin arm64" ] || command -v protoc >/dev/null ||
    fail "protoc is missing: run 'brew install protobuf', then run make again."
[ -z "${PROTOC:-}" ] || "$PROTOC" --version 2>/dev/null | grep -q '^libprotoc 3\.' ||
    fail "PROTOC names '$PROTOC', which is no protoc 3: unset it, or name scripts/protoc-as-3.sh by its full path."

any_file() {
    for file; do
        [ ! -f "$file" ] || return 0
    done
    return 1
}

# The Rust binding to RocksDB is generated with libclang. On Linux it needs clang's own headers, which may be another package.
has_headers() {
    [ "${system%% *}" = Linux ] || return 0
    for folder; do
        ! any_file "$folder"/clang/*/include/stddef.h || return 0
    done
    return 1
}
has_libclang() {
    # It names the library or its folder. The build then looks nowhere else.
    if [ -n "${LIBCLANG_PATH:-}" ]; then
        any_file "$LIBCLANG_PATH" "$LIBCLANG_PATH"/libclang.* "$LIBCLANG_PATH"/libclang-[0-9]* ||
            fail "LIBCLANG_PATH=$LIBCLANG_PATH has no libclang: name its folder, or unset it, then run make again."
        # Only a warning, because some systems name the headers to clang in other ways.
        has_headers "$LIBCLANG_PATH" "${LIBCLANG_PATH%/*}" "$LIBCLANG_PATH"/../lib /usr/lib/llvm*/lib ||
            echo "LIBCLANG_PATH has none of clang's headers. If the build does not find stdbool.h, install clang."
        return 0
    fi
    # The build also looks in these folders.
    for own in $(llvm-config --libdir 2>/dev/null) $(echo "${LD_LIBRARY_PATH:-}" | sed 's/:/ /g'); do
        if any_file "$own"/libclang.so* && has_headers "$own" /usr/lib/llvm*/lib /usr/lib /usr/lib64; then return 0; fi
    done
    has_headers /usr/lib/llvm*/lib /usr/lib/llvm/*/lib /usr/lib /usr/lib64 /usr/local/lib || return 1
    ldconfig -p 2>/dev/null | grep -Eq 'libclang(-[0-9.]+)?\.so' ||
        ls /usr/lib/llvm*/lib/libclang-[0-9]*so* /usr/lib/llvm*/lib/libclang.so* /usr/lib64/libclang.so* \
            /usr/local/opt/llvm/lib/libclang.dylib /opt/homebrew/opt/llvm/lib/libclang.dylib \
            /Applications/Xcode.app/Contents/Developer/Toolchains/XcodeDefault.xctoolchain/usr/lib/libclang.dylib \
            /Library/Developer/CommandLineTools/usr/lib/libclang.dylib 2>/dev/null | grep -q .
}
if ! has_libclang; then
    command -v apt-get >/dev/null ||
        fail "libclang or its headers are missing: install clang or clang-devel, or name its folder in LIBCLANG_PATH."
    echo "Installing libclang-dev: the Rust binding to RocksDB is generated with it."
    sudo=
    [ "$(id -u)" = 0 ] || sudo=sudo
    { $sudo apt-get update -q && $sudo apt-get install -qy --no-install-recommends libclang-dev; } >/dev/null ||
        fail "libclang could not be installed: run 'apt-get install libclang-dev' as root, then run make again."
fi

{ mkdir -p "$target" && [ -w "$target" ]; } 2>/dev/null ||
    fail "$target cannot be written: name another folder in CARGO_TARGET_DIR, then run make again."
free=$(df -Pk "$target" | awk 'NR == 2 { print int($4 / 1024) }')
need_gib() {
    cure="make room, or name another folder in CARGO_TARGET_DIR"
    [ "$free" -ge $(($1 * 1024)) ] || fail "$target has $free MiB of free disk space, a build needs $1 GiB: $cure."
}

# mqcontroller waits for RocksDB. The programs without it exist long before the first build ends.
built=$target/$profile/mqcontroller
[ "$profile" != other ] || built=$target/.rustc_info.json
if [ -e "$built" ]; then
    need_gib 1
    exit 0
fi

# An interrupted build has used a part of that already.
if [ -d "$target/$profile/build" ]; then need_gib 2; else need_gib 4; fi
if ! why=$(cargo fetch --locked --quiet --target "$host" 2>&1); then
    case $why in
    *"parse manifest"* | *"load manifest"* | *Cargo.toml:*) fail "A Cargo.toml is broken: 'cargo fetch' shows where." ;;
    esac
    why=$(echo "$why" | awk 'NF { $1 = $1; last = $0 } END { print last }')
    case $why in
    *"os error 28"* | *"os error 30"* | *"os error 13"*) cure="Make room in ~/.cargo, or name another folder in CARGO_HOME" ;;
    *--locked*) cure="Cargo.lock does not fit Cargo.toml: run 'cargo fetch'" ;;
    *offline*) cure="Allow cargo to use the network: unset CARGO_NET_OFFLINE and net.offline" ;;
    *) cure="Check the network, or set its proxy in HTTPS_PROXY" ;;
    esac
    fail "The Rust crates could not be downloaded ($why). $cure, then run make again."
fi

# Only nproc knows which cores this process may use.
cores=$(unset OMP_NUM_THREADS; nproc 2>/dev/null || getconf _NPROCESSORS_ONLN 2>/dev/null || echo 2)
# Cargo keeps to a container's share of the processors, and nproc does not.
quota=$(awk '$1 != "max" { print int(($1 + $2 - 1) / $2) }' /sys/fs/cgroup/cpu.max 2>/dev/null) || quota=
[ "${quota:-$cores}" -ge "$cores" ] || cores=$quota
case ${CARGO_BUILD_JOBS:-} in
'' | 0 | *[!0-9]*) ;;
*) cores=$CARGO_BUILD_JOBS ;;
esac

# The kernel kills a compiler for which it has no memory, and the compiler's lines do not say so. This only warns,
# because the need is an estimate.
check_memory() {
    limit=/sys/fs/cgroup/memory.max
    [ -r $limit ] || limit=
    mib=$(awk '/^(MemTotal|SwapTotal):/ { all += $2 / 1024 } /^[0-9]+$/ { limit = $1 / 1048576 }
        END { print int(limit && limit < all ? limit : all) }' /proc/meminfo $limit)
    jobs=$((mib < 2 * PART_MIB ? 1 : mib / PART_MIB))
    [ "$jobs" -ge "$cores" ] || [ "$jobs" -ge "$PARTS" ] ||
        echo "$mib MiB of memory may be too little for $cores compilers. If one is killed, set CARGO_BUILD_JOBS=$jobs."
}

# Seconds of processor time. RocksDB is compiled only if no other build has left it in the cache.
work=260 what= next=" The next time it takes seconds."
[ "$profile" = debug ] || work=1500 next=
if ! ls "${XDG_CACHE_HOME:-${HOME:-}/.cache}"/baton/rocksdb-*/librocksdb.a >/dev/null 2>&1; then
    work=$((work + 400)) what=", RocksDB included"
fi
[ ! -r /proc/meminfo ] || check_memory
[ "$profile" != other ] || exit 0
minutes=$(((work / cores + 89) / 60))
echo "Building Baton for the first time: about $((minutes < 2 ? 2 : minutes)) minutes on $cores cores$what.$next"
