#!/bin/sh
# Usage: tool.sh NAME VERSION
# Prints the path of a program for developers. Unless the machine has that version, it goes into the user's cache.
set -eu

name=$1
version=$2
folder=$HOME/.cache/baton/$name-$version

if "$name" --version 2>/dev/null | grep -qF "$version"; then
    command -v "$name"
    exit
fi
if [ ! -x "$folder/bin/$name" ]; then
    # conda-forge has the programs ready-made. Compiling one takes some minutes, and actionlint is no crate.
    if ! { command -v micromamba >/dev/null && micromamba create -q -y -p "$folder" -c conda-forge "$name=$version" >&2; }; then
        [ "$name" != actionlint ] || exit 1
        cargo install --locked --root "$folder" --version "$version" "$name" >&2
    fi
fi
echo "$folder/bin/$name"
