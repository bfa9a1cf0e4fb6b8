#!/bin/sh
# Usage: closed.sh FOLDER_OF_PROGRAMS [ROUNDS]
# Compares the sends of a cluster from `baton init` with those of the same files without secret, users and TLS.
set -eu
PATH=$(cd "$1" && pwd):$PATH rounds=${2:-3} folder=$(mktemp -d) servers=
cd "$folder"
# shellcheck disable=SC2086 # a list of ids
trap 'kill $servers; wait; rm -r "$folder"' EXIT

# start NAME NETWORK EDIT: three hosts on loopback addresses, whose files sed has edited.
start() {
    baton init --hosts "$2.1,$2.2,$2.3" --host "$2.1" --dir "$1-1" | grep -m 1 'baton join' > token
    for host in 1 2 3; do
        baton join --host "$2.$host" --dir "$1-$host" < token > /dev/null
        sed -Ei "$3" "$1-$host"/*.conf "$1-$host/profile.yml"
        baton run --dir "$1-$host" > "$1-$host.log" 2>&1 &
        servers="$servers $!"
    done
    export BATON_PROFILE="$1-1/profile.yml"
    timeout 60 sh -c 'until mqadmin getSyncStateSet -b broker-a 2>&1 | grep -q "Nums.3"; do sleep 0.2; done'
}

start closed 127.0.82 ''
start open 127.0.83 '/^(secret|tls\.|haTls|auth|init|accessKey|trustCert)/d'
# A super user's rights are not looked up.
BATON_PROFILE=closed-1/profile.yml mqadmin updateTopic -t mqbench > /dev/null
BATON_PROFILE=closed-1/profile.yml mqadmin createUser -u shop -p shop --allow Topic:mqbench > /dev/null
sed -Ei 's/^(accessKey|secretKey): .*/\1: shop/; /^secretFile/d' closed-1/profile.yml

rate() {
    BATON_PROFILE="$1-1/profile.yml" mqbench send --producers "$2" --inflight "$3" --duration 5s --json 2> /dev/null |
        python3 -c 'import json, sys; print(round(json.loads(sys.stdin.readlines()[-1])["tps"]))'
}

for shape in '1 1' '4 16' '4 256'; do
    for round in $(seq "$rounds"); do
        # shellcheck disable=SC2086 # two words
        open=$(rate open $shape) closed=$(rate closed $shape)
        echo "${shape% *} x ${shape#* }, round $round: open $open/s, closed $closed/s, $((100 * closed / open)) %"
    done
done
