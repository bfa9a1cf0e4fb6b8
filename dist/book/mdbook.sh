#!/bin/sh
# Prints the path of mdBook, which it first installs into the user's cache.
set -eu

version=0.5.2
folder=$HOME/.cache/baton/mdbook-$version

if [ "$(mdbook --version 2>/dev/null)" = "mdbook v$version" ]; then
    command -v mdbook
    exit
fi
if [ ! -x "$folder/bin/mdbook" ]; then
    # conda-forge has the program ready-made. Compiling it takes some minutes.
    if ! { command -v micromamba >/dev/null && micromamba create -q -y -p "$folder" -c conda-forge "mdbook=$version" >&2; }; then
        cargo install --locked --root "$folder" --version "$version" mdbook >&2
    fi
fi
echo "$folder/bin/mdbook"
