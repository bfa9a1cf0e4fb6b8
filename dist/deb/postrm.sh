#!/bin/sh
# Even a purge keeps the messages in /var/lib/baton, the user who owns them, and the secret that opens their archive.
set -e

if [ "$1" = purge ]; then
    for server in broker controller namesrv proxy; do
        rm -f "/etc/baton/$server.conf.bak" "/etc/baton/$server.conf.orig" /etc/systemd/system/*.wants/"mq$server".*
    done
    rm -f /etc/baton/authority.pem /etc/baton/token /etc/baton/ca.pem /etc/baton/profile.yml
fi
if [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload || true
fi
