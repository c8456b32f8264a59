//! Builds a guest's cloud-init NoCloud seed: a FAT file system with the label that cloud-init looks for.
//!
//! The same specification must give the same bytes in every release, because a guest that migrates has part of the disk
//! in its cache. Only the vendor data may change: cloud-init ignores a torn copy of it, and its length moves no other file.
//! The files are JSON, which cloud-init reads as YAML, so no value needs escaping rules of its own.

mod network;
mod vendor_data;

use std::io::{self, Cursor, Seek, SeekFrom, Write};

use fatfs::{FileSystem, FormatVolumeOptions, FsOptions};
use muster_core::{cloud_init::CloudInit, spec::GuestSpec};
use serde_json::json;

/// Room for the largest content: 64 KiB of user data, and 64 keys of 4 KiB that escaping can double.
const IMAGE_BYTES: usize = 1024 * 1024;
const LABEL: [u8; 11] = *b"CIDATA     ";
/// The part of the vendor data that lies before the user data: one sector. The rest follows all other files.
const VENDOR_HEAD_BYTES: usize = 512;
/// NoCloud requires the file.
const NO_USER_DATA: &str = "#cloud-config\n{}\n";

/// Returns the disk image of the seed.
pub(crate) fn image(guest: &GuestSpec, seed: &CloudInit) -> io::Result<Vec<u8>> {
    build(guest, seed, vendor_data::text().as_bytes())
}

fn build(guest: &GuestSpec, seed: &CloudInit, vendor_data: &[u8]) -> io::Result<Vec<u8>> {
    let meta_data =
        json!({ "instance-id": seed.id, "local-hostname": guest.name, "public-keys": seed.ssh_keys });
    let meta_data = format!("{meta_data:#}\n");
    let network = format!("{:#}\n", network::config(&guest.nics, &seed.interfaces));
    let user_data = if seed.user_data.is_empty() { NO_USER_DATA } else { seed.user_data.expose() };
    let (vendor_head, vendor_rest) = vendor_data.split_at(VENDOR_HEAD_BYTES.min(vendor_data.len()));

    let mut disk = Cursor::new(vec![0; IMAGE_BYTES]);
    fatfs::format_volume(&mut disk, FormatVolumeOptions::new().volume_label(LABEL))?;
    disk.set_position(0);
    let volume = FileSystem::new(&mut disk, FsOptions::new())?;
    for (name, content) in [
        ("meta-data", meta_data.as_bytes()),
        ("network-config", network.as_bytes()),
        ("vendor-data", vendor_head),
        ("user-data", user_data.as_bytes()),
        ("vendor-data", vendor_rest),
    ] {
        let mut file = volume.root_dir().create_file(name)?;
        file.seek(SeekFrom::End(0))?;
        file.write_all(content)?;
        file.flush()?;
    }
    volume.unmount()?;
    Ok(disk.into_inner())
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use muster_core::cloud_init::{SSH_KEYS_MAX, SshKey, USER_DATA_BYTES_MAX, UserData};
    use serde_json::Value;
    use sha2::{Digest, Sha256};
    use uuid::Uuid;

    use super::*;
    use crate::samples;

    fn read(image: Vec<u8>, name: &str) -> String {
        let volume = FileSystem::new(Cursor::new(image), FsOptions::new()).unwrap();
        assert_eq!(volume.read_volume_label_from_root_dir().unwrap().as_deref(), Some("CIDATA"));
        let mut text = String::new();
        volume.root_dir().open_file(name).unwrap().read_to_string(&mut text).unwrap();
        text
    }

    fn sample() -> (GuestSpec, CloudInit) {
        let guest = GuestSpec { nics: vec![samples::nic(1, &[])], ..samples::guest("debian") };
        (guest, CloudInit { ssh_keys: vec![SshKey::example(1)], ..CloudInit::new(Uuid::from_u128(7)) })
    }

    #[test]
    fn meta_data_names_the_guest_and_its_keys() {
        let (guest, seed) = sample();
        let found: Value = serde_json::from_str(&read(image(&guest, &seed).unwrap(), "meta-data")).unwrap();
        let (id, key) = ("00000000-0000-0000-0000-000000000007", SshKey::example(1).to_string());
        assert_eq!(found, json!({ "instance-id": id, "local-hostname": "web1", "public-keys": [key] }));
    }

    #[test]
    fn the_largest_content_fits_and_user_data_is_unchanged() {
        let (guest, seed) = sample();
        let text = format!("#!{}", "\u{e9}".repeat(USER_DATA_BYTES_MAX / 2 - 1));
        let key = SshKey::parse(&format!("{} {}", SshKey::example(1), "\"".repeat(3990))).unwrap();
        let seed = CloudInit {
            ssh_keys: vec![key; 2 * SSH_KEYS_MAX],
            user_data: UserData::parse(&text).unwrap(),
            ..seed
        };
        assert_eq!(read(image(&guest, &seed).unwrap(), "user-data"), text);
    }

    /// A change, such as by a new version of the FAT library, needs a version in the specification of running guests.
    #[test]
    fn only_the_vendor_data_of_a_seed_may_change() {
        let (guest, seed) = sample();
        let released = build(&guest, &seed, vendor_data::NETWORK_UPDATES.as_bytes()).unwrap();
        let digest = muster_host::hex_of(&Sha256::digest(&released));
        assert_eq!(digest, "45cac51dfebff44245696adfbc7eb1edadeec9e4caa188816f2222bda3fb82d2");

        let current = image(&guest, &seed).unwrap();
        for name in ["meta-data", "network-config", "user-data"] {
            let content = read(released.clone(), name);
            let offset = |image: &[u8]| image.windows(content.len()).position(|it| it == content.as_bytes());
            assert_eq!(offset(&current), Some(offset(&released).unwrap()), "{name}");
        }
        assert_eq!(read(current, "vendor-data"), vendor_data::text());
    }
}
