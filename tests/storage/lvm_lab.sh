#!/bin/sh
# Runs a command where there is real LVM, also on a host whose kernel has no device mapper: as root of a user-mode Linux
# kernel that sees this machine's files. Its writes stay in its memory, except in DIR. It has no network but loopback.
#
#   lvm_lab.sh                            unpacks LVM, DRBD and udev into tests/.cache/lvm; nothing is installed
#   lvm_lab.sh DIR COMMAND [ARGUMENT...]  also runs the command and exits as it did, or with 125 if the kernel gave no answer
#
# The command finds udev running, and the volume group `muster` (512 MiB) with the thin pool `pool` (64 MiB). Its output
# is DIR/output, and the kernel's DIR/console. No argument may contain a space, a quote or a comma.
set -eu
umask 022
top=$(cd "$(dirname "$0")/../.." && pwd)
kernel=$top/tests/.cache/lab
cache=$top/tests/.cache/lvm
stamp=$(cat "$0" /etc/os-release | sha256sum)

unpack() (
    rm -rf "$cache" "$cache.new"
    mkdir -p "$cache.new"
    cd "$cache.new"
    # The names of these libraries differ by release.
    libraries=$(apt-cache depends lvm2 dmsetup udev | sed -n 's/^ *Depends: \(lib\(aio\|devmapper\|edit\|kmod\)\)/\1/p' | sort -u)
    # shellcheck disable=SC2086 # It is a list.
    apt-get -qq -o APT::Sandbox::User=root download drbd-utils lvm2 dmsetup udev thin-provisioning-tools $libraries
    for package in *.deb; do dpkg-deb -x "$package" .; done
    rm -- *.deb
    # In the overlay, these directories would hide the links of a merged /usr.
    for dir in bin lib sbin; do
        [ ! -d "$dir" ] || cp -a "$dir" usr/
        rm -rf "./${dir:?}"
    done
    echo "$stamp" >stamp
    mv "$cache.new" "$cache"
)

"$top/tests/guest/lab.sh"
exec 9>"$cache.lock"
flock 9
[ "$(cat "$cache/stamp" 2>/dev/null)" = "$stamp" ] || unpack
exec 9>&-
[ $# -gt 0 ] || exit 0

dir=$(realpath "$1")
shift
modules=$(echo "$kernel"/root/usr/lib/uml/modules/*)
stage=$dir/initrd
mkdir -p "$stage/bin" "$stage/dev" "$stage/host" "$stage/packages" "$stage/memory" "$stage/root"
cp "$kernel/root/usr/bin/busybox" "$stage/bin/"
cp "$modules/kernel/fs/overlayfs/overlay.ko" "$stage/"
truncate -s 516M "$dir/disk"

cat >"$stage/init" <<END
#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
insmod /overlay.ko
mount -t hostfs -o ro none /host
mount -t hostfs -o ro,$cache none /packages
mount -t tmpfs none /memory
mkdir /memory/upper /memory/work
mount -t overlay -o lowerdir=/packages:/host,upperdir=/memory/upper,workdir=/memory/work none /root
mount -t hostfs -o $dir none /root$dir
exec switch_root /root /bin/sh $dir/second
END
chmod +x "$stage/init"
(cd "$stage" && find . | bin/busybox cpio -o -H newc 2>/dev/null) >"$dir/initrd.cpio"

cat >"$dir/second" <<END
export PATH=/usr/sbin:/usr/bin LVM_SUPPRESS_FD_WARNINGS=1 MUSTER_LAB=$dir MUSTER_TEST_LONG=${MUSTER_TEST_LONG-}
mount -t proc none /proc; mount -t sysfs none /sys; mount -t devtmpfs none /dev; mount -t tmpfs none /run
mkdir -p /dev/pts /dev/shm /run/lock /lib/modules
mount -t devpts none /dev/pts; ln -s /proc/self/fd /dev/fd
ln -sfn $modules /lib/modules/
ln -sf $stage/bin/busybox /usr/sbin/modprobe
echo 'activation { monitoring = 0 }' >/etc/lvm/lvmlocal.conf
if ip link set lo up && modprobe dm_thin_pool &&
    SYSTEMD_IGNORE_CHROOT=1 /lib/systemd/systemd-udevd --daemon && udevadm trigger -s block && udevadm settle &&
    vgcreate muster /dev/ubda && lvcreate -L 64M -T muster/pool; then
    (cd $PWD && exec $*) </dev/null >$dir/output 2>&1
    echo \$? >$dir/status
fi
exec $stage/bin/busybox poweroff -f
END

"$top/tests/guest/uml.sh" 1500 "$dir" "ubda=$dir/disk" quiet
[ ! -e "$dir/output" ] || cat "$dir/output"
[ -s "$dir/status" ] || tail -n 20 "$dir/console" >&2
exit "$(cat "$dir/status" 2>/dev/null || echo 125)"
