#!/bin/sh
# Starts and restarts nothing: the operator chooses a machine's servers, and upgrades replicas one at a time.
set -e

if [ "$1" = configure ]; then
    getent passwd baton >/dev/null || adduser --quiet --system --group --home /var/lib/baton baton
    if [ -z "$2" ]; then
        # The servers replace their files and the secret, so the folder is theirs. Applications read ca.pem in it.
        for server in broker controller namesrv proxy; do
            chmod 600 "/etc/baton/$server.conf"
            chown -h baton: "/etc/baton/$server.conf"
        done
        chown -h baton: /etc/baton
    elif ! grep -Eqs '^ *(trustedNetworks|secretFile) *[=:]' /etc/baton/*.conf; then
        echo "baton: the servers serve other hosts only if their files in /etc/baton say so. Before you restart one," >&2
        echo "baton: add trustedNetworks=NETWORKS to its file: 0.0.0.0/0 is everybody, and 127.0.0.1 nobody." >&2
    fi
    if [ -d /run/systemd/system ]; then
        systemctl --system daemon-reload || true
    fi
fi
