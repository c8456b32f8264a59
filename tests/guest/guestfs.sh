#!/bin/sh
# Prepares tests/.cache/guestfs for the tests of single files, unless it is up to date. Needs root.
#
#   env           the variables with which libguestfs takes Debian's kernel, since a test machine may have none installed
#   tree          the files that each file system has
#   linux.raw     a partition with ext4, and one with LVM and XFS
#   windows.raw   a partition with NTFS, which lacks the directory `unix`
#   luks.raw      an encrypted disk
set -eu
umask 022
PATH=$PATH:/usr/sbin:/sbin
tests=$(cd "$(dirname "$0")/.." && pwd)
cache=$tests/.cache/guestfs

"$tests/unpack.sh" kernel busybox-static "$(apt-cache depends linux-image-amd64 | sed -n 's/^ *Depends: //p' | head -n 1)"
# supermin looks there even if it is told where the modules are.
mkdir -p /lib/modules
stamp=$(echo "$cache" | cat - "$0" "$tests/.cache/kernel/stamp" | sha256sum)
exec 9>"$cache.lock"
flock -w 900 9
[ "$(cat "$cache/stamp" 2>/dev/null)" != "$stamp" ] || exit 0

echo "Making disks with libguestfs ..."
rm -rf "$cache"
mkdir -p "$cache/lib/modules" "$cache/tmp" "$cache/tree/etc/empty directory" "$cache/tree/unix"
cd "$cache"
modules=$(find "$tests/.cache/kernel" -path '*/lib/modules/*' -prune)
version=${modules##*/}
cp -Rl "$modules" lib/modules/
depmod -b "$cache" "$version"
cat >./env <<END
SUPERMIN_KERNEL=$tests/.cache/kernel/boot/vmlinuz-$version
SUPERMIN_KERNEL_VERSION=$version
SUPERMIN_MODULES=$cache/lib/modules/$version
END

head -c 9000001 /dev/urandom >tree/etc/random
: >tree/etc/empty
echo 'no newline' | head -c 10 >'tree/etc/Übersicht 1.txt'
truncate -s 3M tree/etc/sparse
echo end >>tree/etc/sparse
echo hostile >"tree/unix/$(printf 'a\n!touch "b"\033[2J<i>\351\134')"
echo secret >tree/unix/private
chmod 400 tree/unix/private
chown 1234:5678 tree/unix/private
ln -s /etc/empty tree/unix/link
ln -s /etc/passwd tree/unix/outside
find tree -exec touch -h -d '2020-02-02 02:02:02' {} +
tar -C tree -cf tmp/all.tar .
tar -C tree -cf tmp/plain.tar etc

truncate -s 400M linux.raw
# The appliance lacks mkfs.xfs unless a package is installed that users should not need.
truncate -s 320M tmp/xfs.raw
mkfs.xfs -q tmp/xfs.raw
truncate -s 32M windows.raw luks.raw
echo passphrase | cryptsetup luksFormat --batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000 luks.raw -
while read -r setting; do export "${setting?}"; done <./env
TMPDIR=$cache/tmp LIBGUESTFS_CACHEDIR=$cache/tmp LIBGUESTFS_BACKEND=direct LIBGUESTFS_BACKEND_SETTINGS=force_tcg \
    timeout 600 guestfish --format=raw -a linux.raw -a windows.raw -a tmp/xfs.raw <<END
run
part-init /dev/sda gpt
part-add /dev/sda p 2048 67583
part-add /dev/sda p 67584 -2048
mkfs ext4 /dev/sda1 label:root
pvcreate /dev/sda2
vgcreate my-vg /dev/sda2
lvcreate home my-vg 320
copy-device-to-device /dev/sdc /dev/my-vg/home sparse:true
part-disk /dev/sdb mbr
mkfs ntfs /dev/sdb1
mount /dev/sda1 /
tar-in tmp/all.tar /
umount /
mount /dev/my-vg/home /
tar-in tmp/all.tar /
umount /
mount /dev/sdb1 /
tar-in tmp/plain.tar /
END
rm -rf tmp
echo "$stamp" >stamp
