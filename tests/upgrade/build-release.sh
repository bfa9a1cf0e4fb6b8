#!/bin/sh
# Usage: build-release.sh COMMIT FOLDER
# Builds the programs of a release into FOLDER/bin, and leaves its source in FOLDER/source. Run it in the repository.
set -eu
commit=$1 folder=$2
[ ! -d "$folder/bin" ] || exit 0
git cat-file -e "$commit^{commit}" || { echo "This clone lacks commit $commit: run 'git fetch --unshallow'." >&2; exit 1; }
mkdir -p "$folder/source" "$folder/built"
git archive "$commit" | tar -x -C "$folder/source"
# Cargo also reads the configuration of the folders above, and today's does not fit a release that has none.
if [ -d "$folder/source/.cargo" ]; then cd "$folder/source"; else cd /; fi
# Its crates have the names of today's, so they cannot share a target folder.
CARGO_TARGET_DIR=$folder/target CARGO_PROFILE_DEV_DEBUG=false \
    cargo build --manifest-path "$folder/source/Cargo.toml" --locked --workspace --bins
# The oldest releases lack some of these programs.
for program in baton mqadmin mqbench mqbroker mqcontroller mqnamesrv mqproxy; do
    [ ! -f "$folder/target/debug/$program" ] || mv "$folder/target/debug/$program" "$folder/built/"
done
rm -r "$folder/target"
mv "$folder/built" "$folder/bin"
