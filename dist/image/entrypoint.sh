#!/bin/sh
# Runs a role, which may also be in NODE_ROLE, or any other command as it is given. The default is `baton dev`.
set -eu

dev() {
    bind=0.0.0.0 folder=
    ! grep -q " $HOME/store " /proc/self/mounts || folder=$HOME
    # Only neighbours reach the container's own address. Clients of a published port come from the gateway, from that
    # address itself or from another network, depending on the engine.
    networks=$(ip -4 route | awk '$2 == "via" { printf "0.0.0.0/0=127.0.0.1;%s=127.0.0.1;", $3; next }
        { for (i = 2; i < NF; i++) if ($i == "src" && $1 != "default") printf "%s=*;%s=127.0.0.1;", $1, $(i + 1) }')
    [ -z "${KUBERNETES_SERVICE_HOST-}" ] || networks=
    for argument; do
        case $argument in
        --bind*) bind= ;;
        --dir*) folder= ;;
        brokerIP1=* | brokerAddressByNetwork=*) networks= ;;
        esac
    done
    # /dev/shm can be written even if the root is read-only.
    touch -c "${TMPDIR:-/tmp}" 2>/dev/null || export TMPDIR=/dev/shm
    exec baton dev ${bind:+"--bind=$bind"} ${folder:+"--dir=$folder"} \
        ${networks:+"brokerAddressByNetwork=$networks" "remotingAccessAddr=$networks"} "$@"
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
