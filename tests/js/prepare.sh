#!/bin/sh
# Fetches the checkers of JavaScript and an OpenID Connect provider into tests/.cache/js, and unpacks Debian's noVNC and
# xterm.js into tests/.cache/viewers.
# Installing those two would pull in websockify and NumPy.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$here/../.cache/js"
cd "$here/../.cache"

if ! cmp -s "$here/package.json" js/installed.json; then
    echo "Fetching ESLint, TypeScript and oidc-provider ..."
    cp "$here/package.json" js/
    npm install --prefix js --cache js/cache --include=dev --ignore-scripts --no-audit --no-fund --no-package-lock --loglevel=error >/dev/null
    cp js/package.json js/installed.json
fi

if [ ! -d viewers ]; then
    echo "Fetching noVNC and xterm.js ..."
    rm -rf viewers.new
    mkdir viewers.new
    (
        cd viewers.new
        apt-get download -qq -o APT::Sandbox::User=root novnc node-xterm
        for package in *.deb; do dpkg -x "$package" .; done
        rm -- *.deb
    )
    mv viewers.new viewers
fi
