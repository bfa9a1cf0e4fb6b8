#!/bin/sh
# Starts and restarts nothing: the operator chooses a machine's servers, and upgrades replicas one at a time.
set -e

if [ "$1" = configure ]; then
    getent passwd baton >/dev/null || adduser --quiet --system --group --home /var/lib/baton baton
    # The servers save changed settings in their files, which may hold secrets.
    if [ -z "$2" ]; then
        chown -h baton: /etc/baton/broker.conf /etc/baton/controller.conf /etc/baton/namesrv.conf /etc/baton
        chmod 750 /etc/baton
    fi
    if [ -d /run/systemd/system ]; then
        systemctl --system daemon-reload || true
    fi
fi
