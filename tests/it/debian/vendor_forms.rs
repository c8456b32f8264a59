//! The cloud image in each form in which vendors ship one. The UEFI test of `cloud_image` boots from an archive.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::mpsc,
};

use super::lab::{self, SLOW_LIMIT, slowly};
use crate::harness::cluster::{Cluster, start};

/// File names, and the commands that make them at the fastest level. `disk.tar.xz` is Debian's own form.
const FORMS: [(&str, &str); 9] = [
    ("disk.raw.zst", "pzstd -1 -q disk.raw"),
    ("disk.tar", "tar -cf disk.tar --sparse --format=pax disk.raw"),
    ("disk.raw.gz", "gzip -1 -k disk.raw"),
    ("disk.tar.xz", "tar -c --sparse disk.raw | xz -0 -T0 >disk.tar.xz"),
    ("disk.raw.xz", "xz -0 -T0 -k disk.raw"),
    ("sparse.vmdk", "qemu-img convert -f raw -O vmdk disk.raw sparse.vmdk"),
    ("disk.vhdx", "qemu-img convert -f raw -O vhdx disk.raw disk.vhdx"),
    ("disk.vdi", "qemu-img convert -f raw -O vdi disk.raw disk.vdi"),
    ("stream.vmdk", "qemu-img convert -f raw -O vmdk -o subformat=streamOptimized disk.raw stream.vmdk"),
];

#[track_caller]
fn shell(directory: &Path, line: &str) {
    let mut command = Command::new("sh");
    command.args(["-c", line]).current_dir(directory);
    start(command, "").finish_within(SLOW_LIMIT).exits(0);
}

/// Packs the image into a sparse, compressed archive in a directory.
pub(super) fn archive(image: &Path, directory: &Path) -> PathBuf {
    let convert = format!("qemu-img convert -O raw {} disk.raw", image.display());
    shell(directory, &format!("{convert} && tar -cf disk.tar.zst --zstd --sparse --remove-files disk.raw"));
    directory.join("disk.tar.zst")
}

mod long {
    use super::*;

    #[test]
    fn the_image_installs_byte_for_byte_from_each_form() {
        let Some(files) = lab::guest_files() else { return };
        let (cluster, directory) = (Cluster::up(1), tempfile::tempdir().unwrap());
        let (directory, (made, forms)) = (directory.path(), mpsc::sync_channel(3));
        shell(directory, &format!("qemu-img convert -O raw {}/debian.qcow2 disk.raw", files.display()));
        std::thread::scope(|scope| {
            // The next forms are made while one is installed.
            scope.spawn(move || {
                FORMS.iter().try_for_each(|(file, line)| {
                    shell(directory, line);
                    made.send(directory.join(file))
                })
            });
            for file in forms {
                slowly(&cluster, &format!("os add debian13 {}", file.display())).does_not_say("warning");
                slowly(&cluster, "instance add -t file -n node1 -s 1G -o debian13 --no-start web1");
                let disk = cluster
                    .node_dir(1)
                    .join(format!("storage/{}.raw", cluster.instance("web1").disks[0].uuid));
                shell(directory, &format!("cmp disk.raw {} && rm {}", disk.display(), file.display()));
                slowly(&cluster, "instance remove -f --purge web1");
                slowly(&cluster, "os remove debian13");
            }
        });
    }
}
