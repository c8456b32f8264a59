#!/bin/sh
# Fetches the checkers of JavaScript and an OpenID Connect provider into tests/.cache/js.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$here/../.cache/js"
cd "$here/../.cache"

if ! node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' 2>/dev/null; then
    echo "these tests need Node.js 26 or later with npm, and the PATH has $(node --version 2>/dev/null || echo none)" >&2
    exit 1
fi
if ! cmp -s "$here/package.json" js/installed.json; then
    echo "Fetching ESLint, TypeScript and oidc-provider ..."
    cp "$here/package.json" js/
    npm install --prefix js --cache js/cache --include=dev --ignore-scripts --no-audit --no-fund --no-package-lock --loglevel=error >/dev/null
    cp js/package.json js/installed.json
fi
