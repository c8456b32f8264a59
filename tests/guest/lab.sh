#!/bin/sh
# Runs a script as root on a disposable host: a user-mode Linux kernel that boots systemd from this machine's files. It has
# the memory controller and an NFS server, and no network but its own. Its writes stay in its memory, except in DIR.
#
#   lab.sh              unpacks the packages into tests/.cache/lab, unless it is up to date; nothing is installed
#   lab.sh DIR SCRIPT   also runs SCRIPT in DIR, shuts the host down through systemd, and exits as SCRIPT did
#
# SCRIPT gets the caller's PATH, the repository in MUSTER_LAB_SOURCE, and the function `wait_for COMMAND...`. No path may
# contain a space or a comma.
set -eu
umask 022
top=$(cd "$(dirname "$0")/../.." && pwd)
cache=$top/tests/.cache/lab
stamp=$(cat "$0" "$top/tests/guest/xstate.c" | sha256sum)

unpack() (
    echo "Fetching user-mode Linux and an NFS server (a download of 30 MB) ..."
    work=$cache.new
    rm -rf "$work"
    mkdir -p "$work/root/usr"
    cd "$work"
    # The names of these libraries differ by release.
    libraries=$(apt-cache depends nfs-kernel-server | sed -n 's/^ *Depends: \(lib\(event\|tirpc\|wrap\|sqlite\|nl-\|xml\)\)/\1/p')
    # shellcheck disable=SC2086 # It is a list.
    apt-get -qq -o APT::Sandbox::User=root download user-mode-linux busybox-static nfs-kernel-server nfs-common rpcbind $libraries
    for package in *.deb; do dpkg-deb -x "$package" root; done
    rm -- *.deb
    # In the overlay, these directories would hide the links of a merged /usr.
    for dir in bin lib sbin; do
        [ ! -d "root/$dir" ] || cp -a "root/$dir" root/usr/
        rm -rf "root/${dir:?}"
    done
    rm -rf root/usr/lib/systemd root/etc/init.d
    cc -O2 -shared -fPIC -Wl,-z,now -o xstate.so "$top/tests/guest/xstate.c"
    echo "$stamp" >stamp
    rm -rf "$cache"
    mv "$work" "$cache"
)

mkdir -p "$(dirname "$cache")"
exec 9>"$cache.lock"
flock 9
[ "$(cat "$cache/stamp" 2>/dev/null)" = "$stamp" ] || unpack
exec 9>&-
[ $# -gt 0 ] || exit 0

dir=$(realpath "$1")
script=$(realpath "$2")
modules=$(echo "$cache"/root/usr/lib/uml/modules/*)
stage=$dir/initrd
mkdir -p "$stage/bin" "$stage/dev" "$stage/host" "$stage/packages" "$stage/memory" "$stage/root"
cp "$cache/root/usr/bin/busybox" "$stage/bin/"
cp "$modules/kernel/fs/overlayfs/overlay.ko" "$stage/"

cat >"$stage/lab.sh" <<END
export PATH='$PATH:/usr/sbin:/sbin' MUSTER_LAB_SOURCE='$top'
wait_for() {
    deadline=\$((\$(date +%s) + 240))
    until "\$@"; do
        [ "\$(date +%s)" -lt "\$deadline" ] || { echo "timed out waiting for: \$*"; exit 1; }
        sleep 1
    done
}
cd '$dir'
(. '$script') >output 2>&1
echo \$? >status
journalctl --no-pager >journal
# After a failure, an orderly shutdown may hang on what the script has left mounted.
[ "\$(cat status)" = 0 ] || busybox poweroff -f -n
systemctl --no-block poweroff
END
printf '[Service]\nExecStart=/bin/sh /lab.sh\nTimeoutStopSec=5\n' >"$stage/lab.service"

# The empty directories leave out this machine's own services and its installation of Muster.
cat >"$stage/init" <<END
#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
insmod /overlay.ko
mount -t hostfs -o ro none /host
mount -t hostfs -o ro,$cache/root none /packages
mount -t tmpfs -o size=100% none /memory
mkdir /memory/upper /memory/work
mount -t overlay -o lowerdir=/packages:/host,upperdir=/memory/upper,workdir=/memory/work none /root
for empty in etc/systemd/system etc/tmpfiles.d usr/lib/tmpfiles.d etc/ganeti etc/muster var/lib/muster srv; do
    mkdir -p /root/\$empty
    mount -t tmpfs -o mode=755 none /root/\$empty
done
mount -t hostfs -o $dir none /root$dir
rm -f /root/.dockerenv /root/etc/fstab
echo lab >/root/etc/hostname
mkdir -p /root/usr/lib/modules
ln -s $modules /root/usr/lib/modules/
ln -sf /usr/bin/busybox /root/usr/sbin/modprobe
cp /lab.sh /root/
cp /lab.service /root/etc/systemd/system/
exec switch_root /root /lib/systemd/systemd --unit=lab.service
END
chmod +x "$stage/init"
(cd "$stage" && find . | bin/busybox cpio -o -H newc 2>/dev/null) >"$dir/initrd.cpio"

"$top/tests/guest/uml.sh" "${MUSTER_LAB_LIMIT:-900}" "$dir"
[ ! -e "$dir/output" ] || cat "$dir/output"
status=$(cat "$dir/status" 2>/dev/null || echo 125)
[ "$status" = 0 ] || tail -n 40 "$dir/console" "$dir/journal" >&2 || true
exit "$status"
