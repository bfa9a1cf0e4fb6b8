#!/bin/sh
# Packs the tarball.
set -eu
. dist/stage.sh

top=baton-$version
file=$top-linux-$(uname -m).tar.gz
stage_home "$work/$top"
copy "$work/$top" README.md README.zh-CN.md ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md docs examples
archive --owner=0 --group=0 -C "$work" -czf "$work/$file" "$top"
mv "$work/$file" "$out"
echo "$out/$file"
