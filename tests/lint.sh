#!/bin/sh
# Runs shellcheck and ruff on all scripts, except those in tests/lint-exempt.txt, which are older than these checks.
set -eu
cd "$(dirname "$0")/.."

scripts() {
    find . \( -name target -o -name .git -o -name .cache \) -prune -o -type f -name "$1" -print |
        cut -c 3- | grep -vxFf tests/lint-exempt.txt
}

scripts '*.sh' | xargs -r shellcheck deploy/debian/*.post* deploy/examples/hooks/30-second-person
scripts '*.py' | xargs -r tests/.cache/venv/bin/ruff check --quiet --no-cache
