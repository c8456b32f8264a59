//! Creates, opens and removes RBD images with Ceph's command-line tools.

use std::time::Duration;

use muster_core::storage::{VolumeId, VolumeRef};
use muster_host::{MODE_PRIVATE, error_chain, remove_file, write_whole};
use muster_proto::v1;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::conf::Identity;
use crate::storage::{
    MIB, Space, StorageError,
    driver::{Cloning, Context, DiskAddress, Fencing, PoolDriver, Task},
    tool::{Tool, while_busy},
};

/// The exit statuses of `rbd`, which are error numbers.
pub(super) const MISSING: u8 = 2;
const BUSY: u8 = 16;
const EXISTS: u8 = 17;
/// Ceph drops the watch of a killed client after 30 s.
const BUSY_LIMIT: Duration = Duration::from_secs(40);
/// Ceph deletes each object of 4 MiB separately, ten at a time. This allows 80 ms for one.
const REMOVAL_MIB_PER_S: u64 = 512;
const FULL: &str = "Ceph has marked it as full, so its guests' writes hang until space is free";
/// The wait for a monitor, which must end before QEMU's start is given up.
const CONNECT_LIMIT_S: u64 = 20;

pub(in crate::storage) struct Rbd(pub(in crate::storage) Context);

#[derive(Deserialize)]
struct Info {
    size: u64,
}

impl Rbd {
    fn host(&self) -> Result<Identity, StorageError> {
        Identity::load(self.0.param("conf"), self.0.param("user"), self.0.pool.param("keyring"))
    }

    fn guest(&self) -> Result<Identity, StorageError> {
        let param = |own, other| self.0.pool.param(own).or_else(|| self.0.pool.param(other));
        Identity::load(
            self.0.param("conf"),
            param("guest_user", "user").unwrap_or_default(),
            param("guest_keyring", "keyring"),
        )
    }

    /// Returns a configuration with which Ceph gives up, with its own message, before the tool is killed.
    fn impatient(&self, identity: &Identity) -> String {
        let seconds = (self.0.limit.as_secs() * 2 / 3).max(1);
        let (connect, request) = (seconds.min(CONNECT_LIMIT_S).to_string(), seconds.to_string());
        identity.conf(&[
            ("client_mount_timeout", &connect),
            ("rados_mon_op_timeout", &request),
            ("rados_osd_op_timeout", &request),
        ])
    }

    fn tool_as(
        &self,
        identity: &Identity,
        volume: Option<&VolumeRef>,
        words: &[&str],
    ) -> Result<Tool, StorageError> {
        let mut tool =
            Tool::new(&self.0, volume, &words[..2].join(" "), words).args(&["--id", &identity.user]);
        tool.secret.clone_from(&identity.key);
        if words[0] != "ceph" {
            tool = tool.args(&["--pool", self.0.param("pool")]);
            tool = self
                .0
                .pool
                .param("namespace")
                .into_iter()
                .fold(tool, |tool, it| tool.args(&["--namespace", it]));
        }
        tool.file_arg("--conf", &self.impatient(identity))
    }

    /// Prepares a command of `rbd`, `rados` or `ceph`.
    pub(super) fn tool(&self, volume: Option<&VolumeRef>, words: &[&str]) -> Result<Tool, StorageError> {
        self.tool_as(&self.host()?, volume, words)
    }

    /// Prepares a command of `rbd` on an image.
    pub(super) fn on(&self, volume: &VolumeRef, words: &[&str]) -> Result<Tool, StorageError> {
        self.tool(Some(volume), &[&["rbd"], words, &[volume.id().as_str()]].concat())
    }

    fn list(&self) -> Result<Vec<String>, StorageError> {
        self.tool(None, &["rbd", "ls", "--format", "json"])?.json()
    }

    /// Turns the error for a missing image into `None`. A missing pool has the same exit status, so a listing must confirm it.
    fn unless_absent<T>(
        &self,
        volume: &VolumeRef,
        result: Result<T, StorageError>,
    ) -> Result<Option<T>, StorageError> {
        match result {
            Err(StorageError::Tool { code: Some(MISSING), .. })
                if !self.list()?.contains(&volume.id().to_string()) =>
            {
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    fn size_as(&self, identity: &Identity, volume: &VolumeRef) -> Result<Option<u64>, StorageError> {
        let info = self
            .tool_as(identity, Some(volume), &["rbd", "info", "--format", "json", volume.id().as_str()])?
            .json::<Info>();
        Ok(self.unless_absent(volume, info)?.map(|info| info.size))
    }

    /// Writes a user's configuration file, and returns the options with which QEMU opens the image as that user.
    fn options(
        &self,
        volume: &VolumeRef,
        user: &str,
        (extension, conf): (&str, &str),
    ) -> Result<Value, StorageError> {
        let path = self.0.file(volume, extension);
        write_whole(&path, conf.as_bytes(), MODE_PRIVATE)?;
        let mut options = json!({ "driver": "rbd", "pool": self.0.param("pool"), "image": volume.id(), "user": user, "conf": path });
        if let Some(namespace) = self.0.pool.param("namespace") {
            options["namespace"] = json!(namespace);
        }
        Ok(options)
    }
}

/// Finds a pool's space in the output of `ceph df detail`. Without a manager, Ceph reports zeros.
fn space_of(df: &Value, pool: &str) -> Option<Space> {
    df["stats"]["total_bytes"].as_u64().filter(|bytes| *bytes > 0)?;
    let stats = &df["pools"].as_array()?.iter().find(|it| it["name"] == pool)?["stats"];
    let (stored, quota) =
        (stats["stored"].as_u64()?, stats["quota_bytes"].as_u64().filter(|bytes| *bytes > 0));
    let total = stored.saturating_add(stats["max_avail"].as_u64()?).min(quota.unwrap_or(u64::MAX));
    Some(Space { total, free: total.saturating_sub(stored) })
}

/// Finds a pool's flag in the output of `ceph osd pool ls detail`. A full OSD and a quota both set it.
fn is_full(pools: &Value, pool: &str) -> bool {
    let found = pools.as_array().and_then(|all| all.iter().find(|it| it["pool_name"] == pool));
    found
        .and_then(|it| it["flags_names"].as_str())
        .is_some_and(|flags| flags.split(',').any(|it| it == "full"))
}

impl PoolDriver for Rbd {
    fn report(&self, list: bool) -> Result<v1::PoolReport, StorageError> {
        self.guest()?;
        // The listing is also the test of the OSDs.
        let (images, mut report) = (self.list()?, v1::PoolReport::default());
        match self.tool(None, &["ceph", "df", "detail", "--format", "json"])?.json() {
            Ok(df) => report.space = space_of(&df, self.0.param("pool")).map(Space::thin),
            Err(error) => report.warnings.push(format!("its free space is unknown: {}", error_chain(&error))),
        }
        // The flag is in the OSD map, so it needs no manager.
        let pools = self.tool(None, &["ceph", "osd", "pool", "ls", "detail", "--format", "json"])?.json();
        if pools.is_ok_and(|pools| is_full(&pools, self.0.param("pool"))) {
            report.space.get_or_insert_default().full = Some(FULL.to_owned());
        }
        let prefix = VolumeId::generate(self.0.pool.kind, self.0.cluster, Uuid::nil(), 0)
            .to_string()
            .replace(&Uuid::nil().to_string(), "");
        let describe = |id: String| v1::VolumeReport {
            marked: id.starts_with(&prefix),
            id,
            ..v1::VolumeReport::default()
        };
        report.volumes.extend(images.into_iter().filter(|_| list).map(describe));
        Ok(report)
    }

    fn size(&self, volume: &VolumeRef) -> Result<Option<u64>, StorageError> {
        self.size_as(&self.host()?, volume)
    }

    fn create(
        &self,
        volume: &VolumeRef,
        size_mib: u64,
        _task: Task<'_>,
    ) -> Result<Vec<String>, StorageError> {
        match self.on(volume, &["create", "--size", &format!("{size_mib}M")])?.run() {
            Err(StorageError::Tool { code: Some(EXISTS), .. })
                if self.size(volume)?.is_some_and(|bytes| bytes / MIB >= size_mib) =>
            {
                Ok(Vec::new())
            }
            created => created.map(|_| Vec::new()),
        }
    }

    fn resize(&self, volume: &VolumeRef, size_mib: u64, _task: Task<'_>) -> Result<(), StorageError> {
        if self.size(volume)?.ok_or_else(|| StorageError::missing(volume))? / MIB < size_mib {
            self.on(volume, &["resize", "--no-progress", "--size", &format!("{size_mib}M")])?.run()?;
        }
        Ok(())
    }

    fn remove(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError> {
        // An image that has clones waits in the trash, and Ceph deletes it with the last one.
        let tool = self.on(volume, &["rm", "--no-progress", "--rbd-move-parent-to-trash-on-remove=true"])?;
        let tool = tool.for_size(volume.info.as_ref().map_or(0, |info| info.size_mib), REMOVAL_MIB_PER_S);
        self.unless_absent(
            volume,
            while_busy(BUSY_LIMIT.min(self.0.limit), |code, _| code == BUSY, || tool.run()),
        )?;
        self.forget_clients(volume)?;
        self.detach(volume).map(|()| Vec::new())
    }

    fn attach(&self, volume: &VolumeRef) -> Result<(DiskAddress, u64), StorageError> {
        let (host, guest) = (self.host()?, self.guest()?);
        // As the guest's user, so that QEMU never gets a key that Ceph would reject and print.
        let bytes = self.size_as(&guest, volume)?.ok_or_else(|| StorageError::missing(volume))?;
        let namespace = self.0.pool.param("namespace").map(|it| format!("{it}/")).unwrap_or_default();
        let address = DiskAddress::Network {
            uri: format!("rbd:{}/{namespace}{}", self.0.param("pool"), volume.id()),
            // A guest's requests have no time limit: it waits for Ceph to recover.
            options: self.options(
                volume,
                &guest.user,
                ("guest", &guest.conf(&[("client_mount_timeout", &CONNECT_LIMIT_S.to_string())])),
            )?,
            credentials: self.0.file(volume, "guest"),
            host_options: self.options(volume, &host.user, ("host", &self.impatient(&host)))?,
        };
        Ok((address, bytes))
    }

    fn detach(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        Ok(["guest", "host"]
            .into_iter()
            .try_for_each(|extension| remove_file(&self.0.file(volume, extension)))?)
    }

    fn adopt(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        match self.watchers(volume)?.first() {
            Some(client) => {
                Err(StorageError::Refused(format!("image {} is in use by the client {client}", volume.id())))
            }
            None => Ok(()),
        }
    }

    fn cloning(&self) -> Option<&dyn Cloning> {
        Some(self)
    }

    fn fencing(&self) -> Option<&dyn Fencing> {
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_space_of_a_pool_respects_its_quota_and_is_unknown_without_a_manager() {
        let df = |total, quota| {
            json!({
                "stats": { "total_bytes": total },
                "pools": [{ "name": "vm", "stats": { "stored": 30, "max_avail": 70, "quota_bytes": quota } }],
            })
        };
        assert_eq!(space_of(&df(300, 0), "vm"), Some(Space { total: 100, free: 70 }));
        assert_eq!(space_of(&df(300, 20), "vm"), Some(Space { total: 20, free: 0 }));
        assert_eq!(space_of(&df(0, 0), "vm"), None);
    }
}
