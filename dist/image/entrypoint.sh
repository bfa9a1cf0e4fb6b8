#!/bin/sh
# Runs a role, which may also be in NODE_ROLE, or any other command as it is given. The default is `baton dev`.
set -eu

dev() {
    bind=0.0.0.0 folder=
    ! grep -q " $HOME/store " /proc/self/mounts || folder=$HOME
    # Clients of a published port come from the gateway, and may not reach the container's own address.
    gateway=$(ip -4 route | awk '$1 == "default" && $2 == "via" { print $3; exit }')
    for argument; do
        case $argument in
        --bind*) bind= ;;
        --dir*) folder= ;;
        brokerIP1=* | brokerAddressByNetwork=*) gateway= ;;
        esac
    done
    # /dev/shm can be written even if the root is read-only.
    touch -c "${TMPDIR:-/tmp}" 2>/dev/null || export TMPDIR=/dev/shm
    exec baton dev ${bind:+"--bind=$bind"} ${folder:+"--dir=$folder"} \
        ${gateway:+"brokerAddressByNetwork=$gateway=127.0.0.1"} "$@"
}

case ${1-} in
'' | -* | *=*) set -- "${NODE_ROLE:-dev}" "$@" ;;
baton) [ "${2-}" != dev ] || shift ;;
esac
command=$1
shift
case $command in
dev) dev "$@" ;;
nameserver) exec mqnamesrv "$@" ;;
broker | controller | proxy) exec "mq$command" "$@" ;;
*) exec "$command" "$@" ;;
esac
