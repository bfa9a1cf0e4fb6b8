#!/bin/sh
# pre-stop.sh SET SCHEME SECONDS: returns when this broker can stop unnoticed. A disruption budget holds back only
# evictions, and a StatefulSet replaces a pod even if those with smaller numbers are not ready.
set -u

broker_set=$1 scheme=$2 drain=$3
self=127.0.0.1:10911

# A check sends no secret, and a certificate need not name 127.0.0.1.
insecure=
[ "$scheme" != https ] || insecure=--insecure

answers() {
    baton health ${insecure:+"$insecure"} "$scheme://$1" >/dev/null 2>&1
}

has_controller() {
    for controller in $(echo "$CONTROLLER_ADDR" | tr ';' ' '); do
        ! answers "$controller/health/live" || return 0
    done
    return 1
}

# Waiting helps nobody if this broker is dead, or if all controllers are gone, as after `helm uninstall`.
wait_until_redundant() {
    misses=0
    until answers $self/health/redundant; do
        # This file follows an upgrade that shrinks the set.
        [ "$(cat /etc/baton/config/replicas)" -gt 1 ] || [ "${POD_NAME##*-}" != 0 ] || exit 0
        if answers $self/health/live && has_controller; then misses=0; else misses=$((misses + 1)); fi
        [ $misses -le "$drain" ] || exit 0
        echo "pre-stop: waiting for another in-sync replica of $broker_set" >>/proc/1/fd/1
        sleep 1
    done
}

# Clients learn the address of the replica that was replaced before this one.
sleep "$drain"
wait_until_redundant
if answers $self/role/master; then
    # As a slave it forwards for the clients that still take it for the master. If this fails, SIGTERM hands over.
    mqadmin switchover -a "$CONTROLLER_ADDR" -b "$broker_set" >>/proc/1/fd/1 2>&1 && sleep "$drain"
    wait_until_redundant
fi
