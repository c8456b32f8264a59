#!/bin/sh
# Prints the path of mdBook 0.5. Unless that is in PATH, it is installed into the target directory first: from conda-forge if
# there is micromamba, which takes seconds, and otherwise with Cargo.
set -eu
cd "$(dirname "$0")/.."
version=0.5.2
root=$(realpath -m "${CARGO_TARGET_DIR:-target}")/mdbook

fits() { "$1" --version 2>/dev/null | grep -q '^mdbook v0\.5\.'; }

if fits mdbook; then
    command -v mdbook
    exit
fi
mkdir -p "$root"
exec 9>"$root/lock"
flock --timeout 1800 9
if ! fits "$root/env/bin/mdbook"; then
    echo "Installing mdBook $version into $root ..." >&2
    rm -rf "$root/env"
    if command -v micromamba >/dev/null; then
        MAMBA_ROOT_PREFIX=$root/mamba MAMBA_REGISTER_ENVS=false timeout 600 micromamba create --quiet --yes \
            --prefix "$root/env" --override-channels --channel conda-forge "mdbook=$version" >&2 ||
            echo "micromamba has failed; trying Cargo" >&2
    fi
    fits "$root/env/bin/mdbook" || cargo install --quiet --locked --debug --no-default-features --features search \
        --root "$root/env" --target-dir "$root/build" "mdbook@$version" >&2
    rm -rf "$root/mamba" "$root/build"
fi
echo "$root/env/bin/mdbook"
