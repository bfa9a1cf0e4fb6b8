# shellcheck shell=sh
# What the three build.sh share. Each runs in the top folder of the checkout, with the arguments PROGRAM FOLDER.

fail() {
    echo "$0: $*" >&2
    exit 1
}

# need COMMAND PACKAGE: root gets it from apt-get.
need() {
    command -v "$1" >/dev/null ||
        { [ "$(id -u)" = 0 ] && apt-get update -qq && apt-get install -qq --no-install-recommends "$2"; } ||
        fail "$1 is missing: install the package $2, then run make again."
}

[ $# = 2 ] || fail "want the program baton, and a folder for the package"
[ "$(uname -s)" = Linux ] || fail "packages are made on Linux: use a container or virtual machine."
program=$(realpath "$1")
version=$("$program" --version | sed -n 's/^baton \([^ ]*\).*/\1/p')
[ -n "$version" ] || fail "$1 is not the program baton, built for this machine"
names="mqadmin mqbench mqbroker mqcontroller mqnamesrv mqproxy"

umask 022
mkdir -p "$2"
out=$(realpath "$2")
work=$(mktemp -d "$out/.work.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
# Files get the time of the commit, not that of the build.
export SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}"

archive() {
    tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner "$@"
}

# copy FOLDER PATH...: leaves out what a developer's trials have left there, such as a conf/tools.yml with a secret.
copy() (
    folder=$1
    shift
    if [ -e .git ]; then git ls-files -z "$@"; else find "$@" -type f -print0; fi >"$work/files"
    xargs -0 -I{} install -D -m 644 {} "$folder/{}" <"$work/files"
)

stage_programs() {
    install -D "$program" "$1/baton"
    for name in $names; do ln -s baton "$1/$name"; done
}

# RocketMQ's layout. People start its programs with `sh`, so bin has scripts.
stage_home() {
    stage_programs "$1/lib"
    for name in baton $names; do install -D dist/tarball/launch.sh "$1/bin/$name"; done
    for name in tools runserver runbroker; do install dist/tarball/run-class.sh "$1/bin/$name.sh"; done
    for name in producer consumer; do install -D dist/tarball/benchmark.sh "$1/benchmark/$name.sh"; done
    install dist/tarball/mqshutdown.sh "$1/bin/mqshutdown"
    copy "$1" conf LICENSE
}
