#!/bin/sh
# run.sh FOLDER [TEST]...: tests the packages in FOLDER. A TEST is tarball, deb, image, compose, chart or cargo, or a
# part such as image.Image.test_size. With BATON_KEEP=1 the folders with the servers' logs stay.
set -eu

BATON_DIST=$(realpath "${1:?name the folder with the packages}")
shift
[ $# != 0 ] || set -- tarball deb image compose chart cargo
cd "$(dirname "$0")"
cache=$HOME/.cache/baton
sdk=$cache/dist-python-$(cksum <../../examples/python/requirements.txt | cut -d' ' -f1)
spring=$cache/dist-spring-$(cksum <../../examples/spring/pom.xml | cut -d' ' -f1)
export BATON_SPRING_LIBRARIES="$spring"
export BATON_DIST BATON_SDK_PYTHON="$sdk/bin/python" PYTHONDONTWRITEBYTECODE=1 PATH="$PATH:$cache/kubernetes/bin"

debian() {
    dpkg -s "$@" >/dev/null 2>&1 || { apt-get update -qq && apt-get install -qq --no-install-recommends "$@"; }
}

kubernetes() {
    [ -x "$cache/kubernetes/bin/helm" ] || micromamba create -q -y -p "$cache/kubernetes" -c conda-forge \
        kubernetes-helm kubernetes-server etcd docker-compose
}

python_sdk() {
    "$BATON_SDK_PYTHON" -m pip -q show rocketmq-python-client 2>/dev/null ||
        { python3 -m venv "$sdk" && "$BATON_SDK_PYTHON" -m pip -q install -r ../../examples/python/requirements.txt; }
}

# The tests have no network, so Maven runs before them.
spring_libraries() {
    [ ! -d "$spring" ] || return 0
    mvn -q -B -f ../../examples/spring/pom.xml dependency:copy-dependencies -DoutputDirectory="$spring.part" &&
        mv "$spring.part" "$spring"
}

java_tools() {
    { command -v javac && command -v mvn; } >/dev/null || debian default-jdk-headless maven
}

tools() {
    [ "$(id -u)" = 0 ] || return
    case $1 in
    tarball*) debian iproute2 && python_sdk && java_tools && spring_libraries ;;
    deb*) debian iproute2 lintian man-db systemd ;;
    image*) debian iproute2 runc && python_sdk ;;
    *) debian iproute2 runc openssl && python_sdk && kubernetes ;;
    esac
}

status=0
for test; do
    if [ "${test%%.*}" = cargo ]; then
        python3 -m unittest -v "test_$test" || status=1
    elif tools "$test"; then
        # Ports, mounts and processes are the test's own, and end with it. The shell stays, to reap orphans.
        # shellcheck disable=SC2016
        unshare --net --pid --mount-proc --kill-child sh -ec \
            'ip link set lo up; mount -t tmpfs run /run; python3 -m unittest -v "$0"; exit' "test_$test" || status=1
    else
        echo "SKIPPED: $test needs root, and its tools from apt-get, pip, Maven and micromamba" >&2
        status=1
    fi
done
exit $status
