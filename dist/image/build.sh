#!/bin/sh
# Builds the image from the program and this machine's busybox, C libraries and authorities, for `docker load`.
set -eu
. dist/stage.sh
need buildah buildah
need busybox busybox-static
authorities=/usr/share/ca-certificates/mozilla
[ -d "$authorities" ] || need update-ca-certificates ca-certificates

rocketmq=5.5.0
root=$work/root
home=$root/home/rocketmq
mkdir -p "$root/etc" "$root/usr" "$home/store" "$home/logs" "$work/context"
mkdir -m 1777 "$root/tmp"

stage_home "$home/rocketmq-$rocketmq"
install dist/image/entrypoint.sh "$home/rocketmq-$rocketmq/bin/docker-entrypoint.sh"
install dist/image/own-networks.sh "$home/rocketmq-$rocketmq/lib"
# People mount broker.conf into the folder of the release that they had, and name it as ../conf/broker.conf.
for earlier in $(seq -f 4.9.%g 0 8) 5.0.0 $(seq -f 5.1.%g 0 4) 5.2.0 $(seq -f 5.3.%g 0 4) 5.4.0; do
    ln -s "rocketmq-$rocketmq" "$home/rocketmq-$earlier"
done

install -D "$(command -v busybox)" "$root/bin/busybox"
for applet in $(busybox --list | grep -vx 'busybox\|bash'); do ln -s busybox "$root/bin/$applet"; done
ln -s ../bin "$root/usr/bin"
# RocketMQ's guide enters its container with `docker exec -it NAME bash`.
printf '#!/bin/sh\nexec sh "$@"\n' | install /dev/stdin "$root/bin/bash"
ldd "$program" >"$work/needed"
# ldd fails for a static busybox, which needs no library.
ldd "$root/bin/busybox" >>"$work/needed" 2>/dev/null || true
sed -n 's|^[[:space:]]*\(/[^ ]*\) (0x.*|\1|p' "$work/needed" | xargs -I{} install -D {} "$root{}"
# The image has no ld.so.cache, so its loader would not find a library in a compiler's own folder.
libraries=$(sed -n 's|.*=> \(.*\)/libc\.so.*|\1|p;T;q' "$work/needed")
sed -n 's|.*=> \(/[^ ]*\) (0x.*|\1|p' "$work/needed" | xargs -I{} install -D -t "$root$libraries" {}
# For buckets with https. The bundle in this machine's /etc may have its owner's private authorities too.
mkdir -p "$root/etc/ssl/certs"
awk 1 "$authorities"/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
for package in busybox busybox-static ca-certificates libc6 libstdc++6; do
    notice=/usr/share/doc/$package/copyright
    [ ! -f "$notice" ] || install -D -m 644 "$notice" "$root$notice"
done

printf 'root:x:0:0::/:/bin/sh\nrocketmq:x:3000:3000::/home/rocketmq:/bin/sh\n' >"$root/etc/passwd"
printf 'root:x:0:\nrocketmq:x:3000:\n' >"$root/etc/group"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
archive --owner=0 --group=0 -C "$root" --exclude=./home/rocketmq -cf "$work/context/root.tar" .
archive --owner=3000 --group=3000 -C "$root" -rf "$work/context/root.tar" ./home/rocketmq

# A storage of its own leaves nothing among the user's images.
builder() {
    buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs "$@" >/dev/null
}
builder bud --quiet --pull-never --format docker --timestamp "$SOURCE_DATE_EPOCH" --tag baton \
    --build-arg "VERSION=$version" --build-arg "ROCKETMQ_VERSION=$rocketmq" --file dist/image/Dockerfile "$work/context"
builder push --quiet baton "docker-archive:$work/image.tar:baton:$version"
builder rmi baton
gzip -n "$work/image.tar"
file=$out/baton-$version-image-$(uname -m).tar.gz
mv "$work/image.tar.gz" "$file"
echo "$file"
