#!/bin/sh
# producer.sh and consumer.sh: mqbench, with the topic and the options -n, -t, -w and -s of RocketMQ's benchmark.
set -eu

self=$(readlink -f "$0")
case $self in */producer.sh) command=send ;; *) command=consume ;; esac
has_topic=false
for argument; do
    shift
    case $argument in
    -w) argument=--producers ;;
    -s) argument=--size ;;
    -t* | --topic*) has_topic=true ;;
    esac
    set -- "$@" "$argument"
done
$has_topic || set -- -t BenchmarkTest "$@"
exec "${self%/*/*}/bin/mqbench" "$command" "$@"
