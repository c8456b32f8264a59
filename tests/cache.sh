#!/bin/sh
# Prints Muster's directory in the user's cache, and links tests/.cache to the fixtures in it, so that all checkouts share them.
set -eu
cd "$(dirname "$0")"
cache=${XDG_CACHE_HOME:-$HOME/.cache}/muster
mkdir -p "$cache/fixtures"

# A script that builds a fixture creates the directory if it runs before this one.
if [ -d .cache ] && [ ! -L .cache ]; then
    for fixture in .cache/*; do
        [ ! -e "$fixture" ] || [ -e "$cache/fixtures/${fixture##*/}" ] || mv "$fixture" "$cache/fixtures"
    done
    rm -rf --one-file-system .cache
fi
[ "$(readlink .cache)" = "$cache/fixtures" ] || ln -sfn "$cache/fixtures" .cache
echo "$cache"
