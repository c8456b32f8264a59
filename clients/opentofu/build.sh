#!/bin/sh
# Builds the provider into target/opentofu: its wheel, those of its dependencies, and install.sh.
set -eu
if [ $# -gt 0 ]; then
    echo "usage: clients/opentofu/build.sh" >&2
    exit 2
fi
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

python3 -m venv "$work/venv"
"$work/venv/bin/pip" wheel --quiet --disable-pip-version-check --wheel-dir "$work/opentofu/wheels" \
    ./clients/python ./clients/opentofu
cp clients/opentofu/install.sh "$work/opentofu"
mkdir -p target
rm -rf target/opentofu
mv "$work/opentofu" target
echo "Built the provider. Install it with $PWD/target/opentofu/install.sh"
