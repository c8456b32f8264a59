//! Tests of OS definitions in a temporary directory.

mod install;
mod listing;

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf};

use muster_core::{calls::OsContext, spec::GuestSpec};
use muster_host::{Config, Daemon, error_chain};
use tokio::runtime::Runtime;
use uuid::Uuid;

use super::Oses;
use crate::{cancel::Cancel, guest_users::GuestUsers, images::Sandbox, samples, storage::DiskStores};

const DISK: Uuid = Uuid::from_u128(2);

/// A node whose definitions are in `os`, `second` and `third`, and a guest of the OS `os1`.
struct Bench {
    folder: tempfile::TempDir,
    oses: Oses,
    disks: DiskStores,
    guest: GuestSpec,
    context: OsContext,
    runtime: Runtime,
}

impl Bench {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let text = "name = 'node1'\nos_dir = '@/os'\nos_search_path = ['@/second', '@/third']\n\
                    run_dir = '@/run'\nstate_dir = '@/state'\nstorage_dir = '@/storage'";
        let file = folder.path().join("noded.toml");
        fs::write(&file, text.replace('@', folder.path().to_str().unwrap())).unwrap();
        let config = Config::load(Daemon::Node, Some(&file)).unwrap();
        let disks = DiskStores::new(&config.storage_dir).unwrap();
        disks.create(DISK, 2).unwrap();
        let runtime = Runtime::new().unwrap();
        let sandbox =
            Sandbox { users: GuestUsers::open(&config).unwrap(), directory: folder.path().join("images") };
        let oses =
            runtime.block_on(async { Oses::open(&config, folder.path().join("work"), sandbox) }).unwrap();
        let (guest, context) = (samples::guest("os1"), OsContext::default());
        Bench { folder, oses, disks, guest, context, runtime }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes an executable file below `os`.
    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path("os").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        self.chmod(name, 0o755);
    }

    fn chmod(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path("os").join(name), PermissionsExt::from_mode(mode)).unwrap();
    }

    /// Writes a definition whose required scripts all have this body.
    fn scripts(&self, os: &str, body: &str) {
        for script in ["create", "import", "export", "rename"] {
            self.write(&format!("{os}/{script}"), format!("#!/bin/sh\n{body}\n"));
        }
        self.write(&format!("{os}/ganeti_api_version"), "15\n20\n");
    }

    fn create(&self) -> Result<Vec<String>, String> {
        self.create_until(&Cancel::default())
    }

    fn create_until(&self, cancel: &Cancel) -> Result<Vec<String>, String> {
        let created = self.oses.create(&self.guest, &self.context, false, &self.disks, &|_| (), cancel);
        created.map_err(|error| error_chain(&error))
    }

    /// Returns the text at the start of the guest's disk.
    fn disk(&self) -> String {
        let content = fs::read(self.disks.of(DISK).unwrap().address().unwrap().path()).unwrap();
        String::from_utf8_lossy(content.split(|byte| *byte == 0).next().unwrap()).into_owned()
    }
}
