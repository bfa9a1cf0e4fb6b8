#!/bin/sh
# Runs the program in ../lib that has this file's name, with the defaults of RocketMQ's script of that name.
set -eu

self=$(readlink -f "$0")
name=${self##*/}
home=${self%/*/*}
# A supervisor restarts its broker by this path, so a link such as /opt/baton has to stay in it for upgrades.
[ -L "$0" ] || [ ! -x "$(dirname "$0")/../lib/$name" ] || home=$(CDPATH='' cd "$(dirname "$0")" && pwd)/..
export ROCKETMQ_HOME="${ROCKETMQ_HOME:-$home}"

# Only the image has this script. Its entry point would not do, because Compose files often replace that.
case $name:${1-} in baton:dev | mqbroker:* | mqcontroller:* | mqnamesrv:* | mqproxy:*)
    if [ -z "${BATON_TRUSTED_NETWORKS+set}" ] && [ -x "$home/lib/own-networks.sh" ]; then
        networks=$("$home/lib/own-networks.sh")
        [ -z "$networks" ] || export BATON_TRUSTED_NETWORKS="$networks"
    fi
    ;;
esac

case $name:${1-} in baton:* | mqadmin:* | mqbench:* | mqbroker:restore) exec "$home/lib/$name" "$@" ;; esac

logs=${HOME:-$home}/logs/rocketmqlogs
log=$logs/${name#mq}.log
supervised=false has_proxy=false has_file=false has_proxy_file=false
for argument; do
    case $argument in
    --supervised) supervised=true ;;
    --enable-proxy) has_proxy=true ;;
    -c* | --configFile*) has_file=true ;;
    -pc | --proxyConfigPath*) has_proxy_file=true ;;
    -p | -m | --print*) log= ;;
    esac
done
export BATON_LOG_FILE="${BATON_LOG_FILE-$log}"

conf=$ROCKETMQ_HOME/conf
case $name in
mqbroker)
    # A shell that ends sends SIGHUP to its jobs, also under nohup. That must not restart the broker.
    $supervised || { set -- --supervised "$@" && export BATON_PASS_SIGHUP=true; }
    if $has_proxy; then
        $has_file || [ ! -f "$conf/broker.conf" ] || set -- -c "$conf/broker.conf" "$@"
        # RocketMQ's quick start looks for this broker's `boot success` in proxy.log.
        [ "$BATON_LOG_FILE" != "$logs/broker.log" ] ||
            { mkdir -p "$logs" && ln -s broker.log "$logs/proxy.log"; } 2>/dev/null || true
    fi
    ;;
mqproxy)
    has_proxy=true
    [ "$(readlink "$log")" != broker.log ] || rm "$log"
    ;;
esac
if $has_proxy && ! $has_proxy_file && [ -f "$conf/rmq-proxy.json" ]; then
    set -- -pc "$conf/rmq-proxy.json" "$@"
fi
exec "$home/lib/$name" "$@"
