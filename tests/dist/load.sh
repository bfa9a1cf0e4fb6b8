#!/bin/sh
# Sends messages until /tmp/stop exists, and fails if a send does.
set -eu

# For each broker set one producer that lives through everything, and keeps to its queue.
pids=
for topic in $TOPICS; do
    until [ -e /tmp/stop ]; do echo steady && sleep 0.05; done | baton send --json "$topic" &
    pids="$pids $!"
done
# New producers need a route each time.
until [ -e /tmp/stop ]; do
    for topic in $TOPICS; do baton send --json "$topic" new; done
    sleep 0.5
done
for pid in $pids; do wait "$pid"; done
