#!/bin/sh
# Runs shellcheck, ruff, ESLint and the TypeScript checker on all scripts, except those in tests/lint-exempt.txt, which are
# older than these checks. Runs mypy on the source of the clients.
set -eu
cd "$(dirname "$0")/.."

scripts() {
    find . \( -name target -o -name .git -o -name .cache \) -prune -o -type f -name "$1" -print |
        cut -c 3- | grep -vxFf tests/lint-exempt.txt
}

scripts '*.sh' | xargs -r shellcheck --external-sources .ci/run deploy/debian/*.post* deploy/examples/hooks/[0-9]*
scripts '*.py' | xargs -r tests/.cache/venv/bin/ruff check --quiet --no-cache
js=tests/.cache/js/node_modules/.bin
scripts '*.js' | xargs -r $js/eslint --config tests/js/eslint.config.js
scripts '*.js' | grep -v '^tests/' | xargs -r $js/tsc --noEmit --allowJs --checkJs --strict --skipLibCheck --target es2022 --module es2022

# mypy needs the generated package muster.v1 among the sources, so it checks a copy.
cache=$PWD/tests/.cache
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cp -R clients "$copy"
"$cache/venv/bin/python" clients/python/generate.py "$copy/clients/python/src"
cd "$copy"
check_types() {
    MYPYPATH=clients/python/src "$cache/venv/bin/mypy" --strict --no-error-summary --cache-dir "$cache/mypy/$1" --config-file "$@"
}
check_types clients/mypy.ini clients/python clients/ansible
check_types clients/opentofu/pyproject.toml clients/opentofu/src
