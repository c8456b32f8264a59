#!/bin/sh
# Builds a full Debian guest of this host's release in tests/.cache/debian, unless it is up to date. Needs root.
#
#   debian.qcow2          a cloud image for BIOS and UEFI, with cloud-init (NoCloud only), sshd and the guest agent
#   signed.qcow2          the same with Debian's signed shim and GRUB, for Secure Boot
#   vmlinuz, initrd.img   its kernel and initramfs, which mount any ext2, ext3 or ext4 root on a virtio disk
#   boot.iso              a CD for BIOS and UEFI that prints MUSTER-ISO-BOOTED on the serial port and turns the screen magenta
#
# The guest contacts no network by itself. No loop device is used, and mmdebstrap's mounts are in a private namespace.
set -eu
umask 022
PATH=$PATH:/usr/sbin:/sbin
here=$(cd "$(dirname "$0")" && pwd)
cache=$(dirname "$here")/.cache/debian
release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
stamp=$(echo "$release" | cat - "$here/debian.sh" "$here/debian-init" | sha256sum | cut -d' ' -f1)

mkdir -p "$(dirname "$cache")"
exec 9>"$cache.lock"
flock 9
[ "$(cat "$cache/stamp" 2>/dev/null)" = "$stamp" ] && exit 0
[ "$(id -u)" = 0 ] || {
    echo "cannot build the Debian guest: run tests/guest/debian.sh as root" >&2
    exit 1
}

echo "Building a Debian cloud image (a download of 120 MB) ..."
# On the file system of the cache, so that the final rename is atomic.
work=$cache.new
rm -rf --one-file-system "$work"
trap 'rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' HUP INT TERM
mkdir -p "$work/out"
cd "$work"

# Packages of which only a few files are needed are unpacked into /unpacked. For the kernel this avoids initramfs-tools.
# Empty host keys keep openssh-server from generating real ones, and grub-mkimage needs libdevmapper.
install_packages() {
    # shellcheck disable=SC2016 # mmdebstrap passes the root directory to its hooks as $1.
    unshare --mount --pid --fork --kill-child --mount-proc \
        mmdebstrap --mode=root --variant=essential \
        --dpkgopt=force-unsafe-io \
        --dpkgopt='path-exclude=/usr/share/doc/*' \
        --dpkgopt='path-exclude=/usr/share/info/*' \
        --dpkgopt='path-exclude=/usr/share/locale/*/*' \
        --dpkgopt='path-exclude=/usr/share/man/*/*' \
        --include=systemd-sysv,udev,dbus,kmod,e2fsprogs,iproute2,netplan.io,cloud-init,cloud-guest-utils,fdisk \
        --include=openssh-server,sudo,qemu-guest-agent,efibootmgr,tpm2-tools,libdevmapper1.02.1 \
        --setup-hook='mkdir -p "$1/etc/ssh"; for type in rsa ecdsa; do : >"$1/etc/ssh/ssh_host_${type}_key"; done' \
        --customize-hook='set -e
            export APT_CONFIG="$MMDEBSTRAP_APT_CONFIG"
            mkdir "$1/unpacked"
            cd "$1/unpacked"
            kernel=$(apt-cache depends linux-image-cloud-amd64 | sed -n "s/^ *Depends: *\(linux-image-[0-9].*\)/\1/p")
            apt-get -o APT::Sandbox::User=root download $kernel busybox-static grub-common grub-pc-bin grub-efi-amd64-bin \
                shim-signed grub-efi-amd64-signed
            for package in *.deb; do dpkg-deb -x "$package" .; done' \
        "$release" root >mmdebstrap.log 2>&1 || {
        tail -n 40 mmdebstrap.log >&2
        exit 1
    }
    mv root/unpacked .
}

# Prints the path of an unpacked file, which is below /usr only in some releases.
unpacked_path() {
    if [ -e "unpacked/usr/$1" ]; then echo "$work/unpacked/usr/$1"; else echo "$work/unpacked/$1"; fi
}

install_kernel() {
    cp unpacked/boot/vmlinuz-* out/vmlinuz
    mv "$(unpacked_path lib/modules)" root/usr/lib/
    version=$(ls root/usr/lib/modules)
    chroot root depmod "$version"

    mkdir initrd initrd/bin initrd/dev initrd/modules initrd/proc initrd/root initrd/sys
    busybox=$(unpacked_path bin/busybox)
    cp "$busybox" initrd/bin/busybox
    for name in cat insmod mount poweroff sleep switch_root umount; do
        ln -s busybox "initrd/bin/$name"
    done
    install -m 755 "$here/debian-init" initrd/init
    # A root from debootstrap has no modules, so the drivers of the NIC and the power button are loaded here too.
    chroot root modprobe -S "$version" --show-depends -a virtio_pci virtio_blk virtio_net virtio_rng ext4 button evdev \
        vmw_pvscsi sd_mod >modules
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }' modules | while read -r module; do
        name=$(basename "$module" .xz)
        case $module in
        *.xz) "$busybox" xz -dc "root$module" ;;
        *) cat "root$module" ;;
        esac >"initrd/modules/$name"
        echo "$name"
    done >initrd/modules/order
    (cd initrd && find . | "$busybox" cpio -o -H newc 2>/dev/null) >out/initrd.img
    chmod 644 out/vmlinuz out/initrd.img
    cp out/vmlinuz out/initrd.img root/boot/
}

configure_system() {
    echo 'LABEL=root / ext4 rw,discard,errors=remount-ro 0 0' >root/etc/fstab
    echo localhost >root/etc/hostname
    printf '127.0.0.1 localhost\n::1 localhost\n' >root/etc/hosts
    : >root/etc/machine-id
    : >root/etc/resolv.conf
    rm -f root/etc/ssh/ssh_host_* root/var/lib/dbus/machine-id
    echo 'HostKey /etc/ssh/ssh_host_ed25519_key' >root/etc/ssh/sshd_config.d/host-key.conf

    # The module lists omit everything that uses the network (apt, NTP) or is slow under TCG (locale).
    cat >root/etc/cloud/cloud.cfg.d/99_tests.cfg <<'END'
datasource_list: [NoCloud]
manage_etc_hosts: true
ssh_genkeytypes: [ed25519]
cloud_init_modules: [bootcmd, write-files, growpart, resizefs, set_hostname, update_hostname, update_etc_hosts, users-groups, ssh]
cloud_config_modules: [set-passwords, runcmd]
cloud_final_modules: [scripts-vendor, scripts-user, final-message]
END

    systemctl_in_root enable systemd-networkd.service
    # wait-online would delay sshd by two minutes in a guest whose NIC gets no address.
    systemctl_in_root mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service \
        fstrim.timer systemd-timesyncd.service systemd-networkd-wait-online.service systemd-firstboot.service \
        systemd-pstore.service systemd-binfmt.service systemd-journal-flush.service systemd-tmpfiles-clean.timer \
        systemd-update-utmp.service systemd-update-utmp-runlevel.service ldconfig.service getty-static.service \
        dev-hugepages.mount dev-mqueue.mount sys-kernel-debug.mount sys-kernel-tracing.mount sys-kernel-config.mount \
        sys-fs-fuse-connections.mount modprobe@.service
    mkdir -p root/etc/systemd/system-generators root/etc/systemd/system/systemd-udev-trigger.service.d
    for name in cryptsetup debug gpt-auto hibernate-resume integritysetup rc-local run system-update sysv veritysetup; do
        ln -s /dev/null "root/etc/systemd/system-generators/systemd-$name-generator"
    done
    # Coldplugging every device takes seconds under TCG.
    cat >root/etc/systemd/system/systemd-udev-trigger.service.d/tests.conf <<'END'
[Service]
ExecStart=
ExecStart=udevadm trigger --action=add -s block -s net -s pci -s virtio -s input -s tty -y [!t]* -y ttyS0
END
    # Skips the units with ConditionNeedsUpdate.
    touch root/etc/.updated root/var/.updated
}

systemctl_in_root() {
    chroot root systemctl --quiet --root=/ "$@"
}

# Usage: grub_image FORMAT OUTPUT CONFIG MODULE ...
# The configuration is embedded and runs in GRUB's rescue parser, so there is no menu and no module is read from disk.
grub_image() {
    format=$1 output=$2 config=$3
    shift 3
    LD_LIBRARY_PATH=$work/root/usr/lib/x86_64-linux-gnu unpacked/usr/bin/grub-mkimage \
        -d "unpacked/usr/lib/grub/${format%-eltorito}" -O "$format" -o "$output" -c "$config" -p /boot/grub "$@"
}

# Usage: make_esp OUTPUT KIB LOADER
make_esp() {
    truncate -s "$2K" "$1"
    mformat -i "$1" -T $(($2 * 2)) -h 2 -s 32 ::
    mmd -i "$1" ::/EFI ::/EFI/BOOT
    mcopy -i "$1" "$3" ::/EFI/BOOT/BOOTX64.EFI
}

# Usage: write_at FILE OFFSET <DATA
write_at() {
    dd of="$1" bs=1M seek="$2" oflag=seek_bytes conv=notrunc status=none
}

make_disk() {
    cat >disk.cfg <<'END'
search.fs_label root root
linux /boot/vmlinuz root=LABEL=root rw console=ttyS0 quiet mitigations=off tsc=reliable no_timer_check cryptomgr.notests
initrd /boot/initrd.img
boot
END
    grub_image i386-pc core.img disk.cfg biosdisk part_gpt ext2 search_label linux boot
    grub_image x86_64-efi disk.efi disk.cfg part_gpt ext2 search_label linux boot efi_gop
    make_esp esp.img 14336 disk.efi

    # As in Debian's images, the root partition has number 1 and lies last, so that it can grow.
    truncate -s 1G disk.raw
    sfdisk --quiet --no-reread --no-tell-kernel disk.raw <<'END'
label: gpt
disk.raw14: start=1MiB, size=1MiB, type=21686148-6449-6E6F-744E-656564454649
disk.raw15: start=2MiB, size=14MiB, type=C12A7328-F81F-11D2-BA4B-00A0C93EC93B
disk.raw1: start=16MiB, size=1007MiB, type=4F68BCE3-E8CD-4DB1-96E7-FBCAF984B709
END
    # What grub-bios-setup does: the MBR gets the first sector of core.img (2048), and that sector gets the next one (2049).
    head -c 440 unpacked/usr/lib/grub/i386-pc/boot.img | write_at disk.raw 0
    printf '\000\010' | write_at disk.raw 92
    printf '\001\010' | write_at core.img 500
    write_at disk.raw 1M <core.img
    write_at disk.raw 2M <esp.img
    mke2fs -q -F -t ext4 -L root -d root -E offset=$((16 * 1024 * 1024)),nodiscard disk.raw 1007M
    qemu-img convert -f raw -O qcow2 disk.raw out/debian.qcow2
}

# The signed GRUB reads its configuration from EFI/debian, and has shim verify the kernel.
make_signed_disk() {
    make_esp esp.img 14336 unpacked/usr/lib/shim/shimx64.efi.signed
    mcopy -i esp.img unpacked/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed ::/EFI/BOOT/grubx64.efi
    mmd -i esp.img ::/EFI/debian
    mcopy -i esp.img disk.cfg ::/EFI/debian/grub.cfg
    write_at disk.raw 2M <esp.img
    qemu-img convert -f raw -O qcow2 disk.raw out/signed.qcow2
}

make_iso() {
    # The marker comes last: once it is on the serial port, the screen is complete.
    cat >iso.cfg <<'END'
loadfont (memdisk)/ascii.pf2
set gfxmode=640x480x32,auto
terminal_output gfxterm
background_color 255,0,255
echo Muster test CD
serial --unit=0 --speed=115200
terminfo serial dumb
terminal_output --append serial
echo MUSTER-ISO-BOOTED
sleep 86400
END
    tar -cf font.tar -C unpacked/usr/share/grub ascii.pf2
    mkdir iso
    set -- -m font.tar memdisk tar font gfxterm gfxterm_background serial terminal terminfo echo sleep
    grub_image i386-pc-eltorito iso/bios.img iso.cfg "$@" biosdisk vbe
    grub_image x86_64-efi iso.efi iso.cfg "$@" efi_gop
    make_esp iso/efi.img 1024 iso.efi
    xorriso -report_about SORRY -as mkisofs -quiet -V MUSTER_TEST -o out/boot.iso \
        -b bios.img -no-emul-boot -boot-load-size 4 -boot-info-table -eltorito-alt-boot -e efi.img -no-emul-boot iso \
        2>xorriso.log || {
        cat xorriso.log >&2
        exit 1
    }
}

install_packages
install_kernel
configure_system
make_disk
make_signed_disk
make_iso
echo "$stamp" >out/stamp
rm -rf "$cache"
mv out "$cache"
