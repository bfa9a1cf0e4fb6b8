#!/bin/sh
# RocketMQ's tools.sh, runserver.sh and runbroker.sh start a Java class. This starts what Baton has in its place.
set -eu

bin=$(dirname "$(readlink -f "$0")")
# RocketMQ's own scripts name the file of its logger here.
case ${1-} in -Drmq.logback.*) shift ;; esac
class=${1-}
[ $# = 0 ] || shift

case ${class#org.apache.rocketmq.} in
example.quickstart.Producer) seq 0 999 | sed 's/^/Hello RocketMQ /' | "$bin/baton" send --tag TagA TopicTest "$@" ;;
example.quickstart.Consumer) exec "$bin/baton" tail --last 1000 TopicTest "$@" ;;
tools.command.MQAdminStartup) exec "$bin/mqadmin" "$@" ;;
namesrv.NamesrvStartup) exec "$bin/mqnamesrv" "$@" ;;
broker.BrokerStartup) exec "$bin/mqbroker" "$@" ;;
controller.ControllerStartup) exec "$bin/mqcontroller" "$@" ;;
proxy.ProxyStartup) exec "$bin/mqproxy" "$@" ;;
*)
    printf "%s: Baton has no Java, and nothing in place of '%s'. Try %s.\n" "${0##*/}" "$class" \
        "org.apache.rocketmq.example.quickstart.Producer or .Consumer" >&2
    exit 2
    ;;
esac
