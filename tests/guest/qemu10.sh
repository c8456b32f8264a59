#!/bin/sh
# Unpacks QEMU 10 from Debian 12's backports into tests/.cache/qemu10, and prints that directory. Its `bin` has the programs.
# Nothing is installed, and the system's package lists are not touched.
set -eu
cache=$(cd "$(dirname "$0")/.." && pwd)/.cache/qemu10
mkdir -p "$(dirname "$cache")"
exec 9>"$cache.lock"
flock 9

stamp=$(sha256sum <"$0")
if [ "$(cat "$cache/stamp" 2>/dev/null)" != "$stamp" ]; then
    work=$cache.new
    rm -rf "$work"
    mkdir -p "$work/apt/lists/partial" "$work/apt/archives/partial" "$work/apt/empty" "$work/bin"
    for suite in bookworm bookworm-backports; do
        echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $suite main"
    done >"$work/apt/sources.list"
    apt() {
        apt-get -qq -o APT::Sandbox::User=root -o Debug::NoLocking=1 -o "Dir::Etc::sourcelist=$work/apt/sources.list" \
            -o "Dir::Etc::sourceparts=$work/apt/empty" -o "Dir::State::lists=$work/apt/lists" \
            -o "Dir::Cache=$work/apt" "$@" >&2
    }
    apt update
    # This also fetches the libraries that the system lacks.
    apt install -y --download-only --no-install-recommends -t bookworm-backports qemu-system-x86 qemu-utils
    for package in "$work"/apt/archives/*.deb; do
        dpkg-deb -x "$package" "$work"
    done
    rm -r "$work/apt"
    for program in qemu-system-x86_64 qemu-storage-daemon qemu-img; do
        cat >"$work/bin/$program" <<'END'
#!/bin/sh
root=$(readlink -f "$0")
root=${root%/bin/*}
[ "${0##*/}" != qemu-system-x86_64 ] || set -- -L "$root/usr/share/qemu" "$@"
export QEMU_MODULE_DIR=$root/usr/lib/x86_64-linux-gnu/qemu
LD_LIBRARY_PATH=$root/usr/lib/x86_64-linux-gnu exec "$root/usr/bin/${0##*/}" "$@"
END
        chmod 755 "$work/bin/$program"
    done
    "$work/bin/qemu-system-x86_64" --version >&2
    echo "$stamp" >"$work/stamp"
    rm -rf "$cache"
    mv "$work" "$cache"
fi
echo "$cache"
