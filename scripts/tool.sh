#!/bin/sh
# Usage: tool.sh NAME VERSION [PACKAGE]
# Prints the path of a program for developers. Unless the machine has that version, it goes into the user's cache.
set -eu

name=$1
version=$2
package=${3:-$name}
folder=$HOME/.cache/baton/$name-$version

if "$name" --version 2>/dev/null | grep -qF "$version"; then
    command -v "$name"
    exit
fi
if [ ! -x "$folder/bin/$name" ]; then
    # conda-forge has the programs ready-made. Compiling one takes some minutes, and only crates can be compiled.
    if ! { command -v micromamba >/dev/null && micromamba create -q -y -p "$folder" -c conda-forge "$package=$version" >&2; }; then
        case $name in actionlint | weed) exit 1 ;; esac
        cargo install --locked --root "$folder" --version "$version" "$name" >&2
    fi
fi
echo "$folder/bin/$name"
