#!/bin/sh
# Even a purge keeps the messages in /var/lib/baton, and the user who owns them.
set -e

if [ "$1" = purge ]; then
    for server in broker controller namesrv proxy; do
        rm -f "/etc/baton/$server.conf.bak" /etc/systemd/system/*.wants/"mq$server".*
    done
fi
if [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload || true
fi
