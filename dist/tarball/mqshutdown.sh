#!/bin/sh
# Sends SIGTERM to all servers of one kind on this machine, and does not wait for them, as RocketMQ's mqshutdown does.
set -u

case ${1-} in
broker | namesrv | controller | proxy) name=mq$1 ;;
*)
    echo "Usage: mqshutdown broker | namesrv | controller | proxy" >&2
    exit 2
    ;;
esac

status=
for process in /proc/[0-9]*; do
    { read -r pid command state parent _ <"$process/stat"; } 2>/dev/null || continue
    if [ "$command" != "($name)" ] || [ "$state" = Z ]; then continue; fi
    # A supervisor passes the signal on to its broker.
    ! grep -qsx "$name" "/proc/$parent/comm" || continue
    echo "The $name($pid) is running..."
    if kill "$pid"; then
        echo "Send shutdown request to $name($pid) OK"
        status=${status:-0}
    else
        status=1
    fi
done
[ -n "$status" ] || echo "No $name running."
exit "${status:-1}"
