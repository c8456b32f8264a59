#!/bin/sh
# Creates the tests' Python environment in tests/.cache/venv, and fills tests/.cache/wheels, from which tests install the
# clients' dependencies offline. Both are rebuilt when the requirements, this script or the Python version change.
set -eu
cd "$(dirname "$0")/../.."
# The environment's scripts name this path, and it outlives the checkout.
cache=$(realpath -m tests/.cache)
venv=$cache/venv
wheels=$cache/wheels
requirements=tests/python/requirements.txt

inputs() {
    "$venv/bin/python" -V 2>/dev/null && cat $requirements tests/python/prepare.sh
}
if [ -d "$wheels" ] && inputs | cmp -s - "$venv/inputs"; then exit 0; fi

echo "Creating $venv ..."
rm -rf "$venv" "$wheels"
python3 -m venv "$venv"
export PIP_DISABLE_PIP_VERSION_CHECK=1
"$venv/bin/pip" install --quiet --no-compile -r $requirements
grep -E '^(ansible-core|grpcio-tools|hatchling|tf)\b' $requirements | xargs "$venv/bin/pip" download --quiet --dest "$wheels"
# Without tf, a user gets the newest protobuf.
"$venv/bin/pip" download --quiet --dest "$wheels" protobuf
inputs >"$venv/inputs"
