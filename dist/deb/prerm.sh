#!/bin/sh
set -e

if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
    # A master needs the controllers to hand over, so it stops first.
    deb-systemd-invoke stop mqproxy.service mqbroker.socket mqbroker.service || true
    deb-systemd-invoke stop mqcontroller.service mqnamesrv.service || true
fi
