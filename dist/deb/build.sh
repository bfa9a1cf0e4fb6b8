#!/bin/sh
# Packs the .deb. Its maintainer is MAINTAINER, or the author of the last commit.
set -eu
. dist/stage.sh
need dpkg-shlibdeps dpkg-dev

maintainer=${MAINTAINER:-$(git log -1 --format='%an <%ae>')} || fail "set MAINTAINER='Name <address>'"
architecture=$(dpkg --print-architecture)
root=$work/debian/baton
share=$root/usr/share
doc=$share/doc/baton
mkdir -p "$root/DEBIAN" "$root/etc/baton" "$root/lib/systemd/system" "$share/man/man1"

stage_programs "$root/usr/bin"
install -m 644 dist/deb/*.conf "$root/etc/baton"
for unit in conf/systemd/*; do
    sed 's|/usr/local/bin/|/usr/bin/|' "$unit" >"$root/lib/systemd/system/${unit##*/}"
done
install -D -m 644 dist/deb/completion.bash "$share/bash-completion/completions/baton"
for name in $names; do ln -s baton "$share/bash-completion/completions/$name"; done
for name in baton $names; do sh dist/deb/man.sh "$root/usr/bin/$name" "$version" >"$share/man/man1/$name.1"; done

copy "$doc" README.md README.zh-CN.md CHANGELOG.md CONTRIBUTING.md docs conf examples
find "$doc" -name .gitignore -delete
install -m 644 dist/deb/copyright "$doc"
cat >"$doc/changelog" <<EOF
baton ($version) unstable; urgency=medium

  * CHANGELOG.md lists the changes of this release.

 -- $maintainer  $(date -uR -d "@$SOURCE_DATE_EPOCH")
EOF
gzip -9n "$doc/changelog" "$share"/man/man1/*

for script in postinst prerm postrm; do install "dist/deb/$script.sh" "$root/DEBIAN/$script"; done
cd "$work"
touch debian/control
# A compiler that is not Debian's may have a libgcc_s of its own, which belongs to no package.
libraries=$(dpkg-shlibdeps -l"/lib/$(dpkg-architecture -qDEB_HOST_MULTIARCH)" -O debian/baton/usr/bin/baton)
cd "$root"
find etc -type f -printf '/%p\n' | sort >DEBIAN/conffiles
find lib usr -type f | sort | xargs md5sum >DEBIAN/md5sums
cat >DEBIAN/control <<EOF
Package: baton
Version: $version
Architecture: $architecture
Maintainer: $maintainer
Installed-Size: $(du -sk --apparent-size . | cut -f1)
Depends: adduser, procps, ${libraries#*=}
Section: net
Priority: optional
Description: message broker that speaks RocketMQ's protocols
 Baton has RocketMQ 5's controllers, nameservers and brokers, written in Rust.
 When a master dies, a slave takes over, and no acknowledged message is lost.
 RocketMQ's clients and gRPC SDKs work unchanged.
EOF
file=baton_${version}_$architecture.deb
dpkg-deb --root-owner-group --build . "$work/$file" >/dev/null
mv "$work/$file" "$out"
echo "$out/$file"
