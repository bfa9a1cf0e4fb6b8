#!/bin/sh
# Prints the networks that this container has to itself and its neighbours, separated by `;`, or nothing.
set -eu

# The pods' network has everybody's pods.
[ -z "${KUBERNETES_SERVICE_HOST-}" ] || exit 0
# Each device of a container is one end of a pair, such as eth0@if7. Any other device is the host's, and leads to a LAN.
! ip -o link | grep '[<,]UP[,>]' | grep -qv '^[0-9]*: \(lo\|[^ ]*@[^ ]*\): ' || exit 0

{
    ip -4 route
    ip -6 route 2>/dev/null || true
    # Docker Desktop's published ports bring their clients from the network of its virtual machine.
    case $(uname -r) in *linuxkit*) echo 192.168.65.0/24 dev ;; esac
} | awk '$2 == "dev" && $1 ~ "/" && $1 !~ /^(fe80|ff00):/ { printf "%s%s", between, $1; between = ";" }'
