//! Creates, zeroes, activates and removes logical volumes.

use std::{
    fs::File,
    ops::Range,
    path::PathBuf,
    time::{Duration, Instant},
};

use muster_core::storage::VolumeRef;
use muster_host::error_chain;
use muster_proto::v1;

use super::{
    report::{COLUMNS, LogicalVolume, parse_group, parse_group_uuid, parse_lvm_report},
    space, thin_map,
};
use crate::{
    cancel::ENDED,
    progress::Progress,
    storage::{
        MIB, StorageError, device,
        driver::{Cloning, Context, DiskAddress, PoolDriver, Task},
        failed, identity,
        tool::{Tool, while_busy},
        volume::BLANK,
    },
};

/// The tag with the UUID of the owning cluster.
const CLUSTER: &str = "muster.cluster";
/// The tag with the number of bytes of a thick volume that cannot hold a previous owner's data.
const CLEAN: &str = "muster.clean";
/// The tag with the UUID under which a volume was adopted.
const ADOPTED: &str = "muster.adopted";
/// Within the default time limit at 5 MiB/s.
const ZERO_STEP_BYTES: u64 = 256 * MIB;
/// udev opens a device for a moment after a writer has closed it.
const BUSY_LIMIT: Duration = Duration::from_secs(5);
/// Without the setting, Debian 13's LVM puts its errors into the report.
const REPORT: [&str; 7] =
    ["--reportformat", "json", "--units", "b", "--nosuffix", "--config", "log/report_command_log=0"];

pub(in crate::storage) struct Lvm(pub(in crate::storage) Context);

fn unexpected(why: String) -> StorageError {
    StorageError::Refused(format!("LVM printed an unexpected report: {why}"))
}

fn clean_bytes(found: &LogicalVolume) -> u64 {
    let tagged = found.tag_values(CLEAN).filter_map(|bytes| bytes.parse().ok()).max();
    if found.thin_pool.is_empty() { tagged.unwrap_or(0) } else { found.bytes }
}

impl Lvm {
    fn vg(&self) -> &str {
        self.0.param("vg")
    }

    fn full_name(&self, volume: &VolumeRef) -> String {
        format!("{}/{}", self.vg(), volume.id())
    }

    fn cluster_tag(&self) -> String {
        format!("{CLUSTER}={}", self.0.cluster)
    }

    fn is_own(&self, found: &LogicalVolume) -> bool {
        found.tags.contains(&self.cluster_tag())
    }

    fn tool(&self, volume: Option<&VolumeRef>, command: &str) -> Tool {
        let tool = Tool::new(&self.0, volume, command, &["lvm", command]);
        self.0
            .param("devices")
            .split_whitespace()
            .fold(tool, |tool, device| tool.args(&["--devices", device]))
    }

    /// Runs a command on a volume.
    fn change(&self, volume: &VolumeRef, command: &str, options: &[&str]) -> Result<(), StorageError> {
        let tool = self.tool(Some(volume), command).args(options).args(&[&self.full_name(volume)]);
        while_busy(BUSY_LIMIT, |_, message| message.contains(" in use"), || tool.run()).map(drop)
    }

    /// Lists one volume or all. Naming a missing volume would fail like a missing group, so it is selected instead.
    fn list(&self, volume: Option<&VolumeRef>) -> Result<Vec<LogicalVolume>, StorageError> {
        let tool = self.tool(volume, "lvs").args(&REPORT).args(&["-o", COLUMNS, self.vg()]);
        let tool =
            volume.into_iter().fold(tool, |tool, it| tool.args(&["-S", &format!("lv_name=\"{}\"", it.id())]));
        parse_lvm_report(&tool.run()?).map_err(unexpected)
    }

    fn identity(&self, all: &[LogicalVolume]) -> Result<Option<String>, StorageError> {
        let group = self.tool(None, "vgs").args(&REPORT).args(&["-o", "vg_uuid", self.vg()]).run()?;
        let uuid = parse_group_uuid(&group).map_err(unexpected)?;
        Ok(identity::of_volume_group(&uuid, all.iter().map(|it| it.name.as_str())))
    }

    fn find(&self, volume: &VolumeRef) -> Result<Option<LogicalVolume>, StorageError> {
        Ok(self.list(Some(volume))?.pop())
    }

    /// Finds a volume, and refuses one that is not the cluster's.
    fn find_own(&self, volume: &VolumeRef) -> Result<Option<LogicalVolume>, StorageError> {
        match self.find(volume)? {
            Some(found) if !self.is_own(&found) => Err(StorageError::Refused(format!(
                "logical volume {} is left alone, because it lacks the tag {}",
                self.full_name(volume),
                self.cluster_tag()
            ))),
            found => Ok(found),
        }
    }

    fn existing(&self, volume: &VolumeRef) -> Result<LogicalVolume, StorageError> {
        self.find_own(volume)?.ok_or_else(|| StorageError::missing(volume))
    }

    fn activate(&self, volume: &VolumeRef, found: &LogicalVolume) -> Result<PathBuf, StorageError> {
        if !found.is_active() {
            self.change(volume, "lvchange", &["--activate", "y", "--ignoreactivationskip"])?;
        }
        Ok(PathBuf::from(format!("/dev/{}", self.full_name(volume))))
    }

    /// Zeroes the extents of a thick volume that are not marked clean, and then marks them.
    fn zero(&self, volume: &VolumeRef, task: Task<'_>) -> Result<(), StorageError> {
        let found = self.existing(volume)?;
        let (start, end) = (clean_bytes(&found), found.bytes);
        if start >= end {
            return Ok(());
        }
        let (path, mut offset) = (self.activate(volume, &found)?, start);
        while offset < end {
            if task.cancel.is_cancelled() {
                return Err(StorageError::Refused(ENDED.to_owned()));
            }
            let percent = u32::try_from((offset - start) * 100 / (end - start)).ok();
            (task.tell)(Progress { text: "zeroing the new space".to_owned(), percent, copy: None });
            let length = ZERO_STEP_BYTES.min(end - offset);
            Tool::new(&self.0, Some(volume), "blkdiscard", &["blkdiscard", "--force", "--zeroout"])
                .args(&[
                    "--offset",
                    &offset.to_string(),
                    "--length",
                    &length.to_string(),
                    &path.to_string_lossy(),
                ])
                .run()?;
            offset += length;
        }
        File::open(&path).and_then(|device| device.sync_all()).map_err(failed("sync", &path))?;
        self.change(
            volume,
            "lvchange",
            &["--addtag", &format!("{CLEAN}={end}"), "--deltag", &format!("{CLEAN}={start}")],
        )?;
        if start == 0 {
            let _only_saves_zeroing_it_again = File::create(self.0.file(volume, BLANK));
        }
        Ok(())
    }

    /// Refuses a thick volume of which its disk would use a part that is not marked clean.
    fn check_clean(&self, volume: &VolumeRef, found: &LogicalVolume) -> Result<(), StorageError> {
        let used = volume
            .info
            .as_ref()
            .map_or(found.bytes, |info| found.bytes.min(info.size_mib.saturating_mul(MIB)));
        if clean_bytes(found) >= used {
            return Ok(());
        }
        Err(StorageError::Refused(format!(
            "logical volume {} is not marked as zeroed; if it holds the disk's data, add the tag {CLEAN}={}",
            self.full_name(volume),
            found.bytes
        )))
    }
}

impl PoolDriver for Lvm {
    fn report(&self, list: bool) -> Result<v1::PoolReport, StorageError> {
        let (all, vg, thin_pool) = (self.list(None)?, self.vg(), self.0.param("thinpool"));
        let members = || all.iter().filter(|it| it.thin_pool == thin_pool && !it.is_thin_pool());
        let space = if thin_pool.is_empty() {
            let group = self.tool(None, "vgs").args(&REPORT).args(&["-o", "vg_size,vg_free", vg]).run()?;
            space::thick(
                parse_group(&group).map_err(unexpected)?,
                members().filter(|it| self.is_own(it)).map(|it| it.bytes).sum(),
            )
        } else {
            let pool = all.iter().find(|it| it.name == thin_pool && it.is_thin_pool());
            space::thin(
                vg,
                pool.ok_or_else(|| {
                    StorageError::Refused(format!("volume group {vg} has no thin pool {thin_pool}"))
                })?,
            )
        };
        let storage_identity = self.identity(&all)?;
        let mut report = v1::PoolReport { space: Some(space), storage_identity, ..v1::PoolReport::default() };
        if list {
            report.volumes.extend(members().map(|it| v1::VolumeReport {
                id: it.name.clone(),
                size_bytes: Some(it.bytes),
                marked: self.is_own(it),
                devices: it.devices.clone(),
                ..v1::VolumeReport::default()
            }));
            let setting = Tool::new(
                &self.0,
                None,
                "lvmconfig",
                &["lvm", "lvmconfig", "--type", "full", "devices/scan_lvs"],
            )
            .run();
            if setting.is_ok_and(|text| text.trim() == "scan_lvs=1") {
                report.warnings.push(
                    "lvm.conf has scan_lvs=1, so the host may activate volume groups inside guests' disks"
                        .to_owned(),
                );
            }
        }
        Ok(report)
    }

    fn size(&self, volume: &VolumeRef) -> Result<Option<u64>, StorageError> {
        Ok(self.find(volume)?.map(|found| found.bytes))
    }

    fn create(&self, volume: &VolumeRef, size_mib: u64, task: Task<'_>) -> Result<Vec<String>, StorageError> {
        if self.find_own(volume)?.is_none() {
            let size = format!("{size_mib}m");
            let tool = self.tool(Some(volume), "lvcreate").args(&[
                "--yes",
                "--name",
                volume.id().as_str(),
                "--addtag",
                &self.cluster_tag(),
            ]);
            // Neither is activated at boot. LVM 2.03.16 refuses --setautoactivation for thin volumes.
            match self.0.pool.param("thinpool") {
                Some(pool) => tool
                    .args(&[
                        "--virtualsize",
                        &size,
                        "--thinpool",
                        pool,
                        "--setactivationskip",
                        "y",
                        self.vg(),
                    ])
                    .run()?,
                None => tool.args(&["--size", &size, "--setautoactivation", "n", self.vg()]).run()?,
            };
        }
        self.zero(volume, task).map(|()| Vec::new())
    }

    fn resize(&self, volume: &VolumeRef, size_mib: u64, task: Task<'_>) -> Result<(), StorageError> {
        let found = self.existing(volume)?;
        // Without its tag, the disk's own data would be zeroed.
        self.check_clean(volume, &found)?;
        if found.bytes / MIB < size_mib {
            self.change(volume, "lvextend", &["--size", &format!("{size_mib}m")])?;
        }
        self.zero(volume, task)
    }

    fn remove(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError> {
        if self.find_own(volume)?.is_some() {
            self.change(volume, "lvremove", &["--yes"])?;
        }
        Ok(Vec::new())
    }

    fn attach(&self, volume: &VolumeRef) -> Result<(DiskAddress, u64), StorageError> {
        let found = self.existing(volume)?;
        self.check_clean(volume, &found)?;
        device::inspect(&self.activate(volume, &found)?)
    }

    fn data_ranges(&self, volume: &VolumeRef, device: &File) -> Option<Vec<Range<u64>>> {
        self.0.pool.param("thinpool")?;
        let warn = |error: &StorageError| {
            tracing::warn!(
                volume = self.full_name(volume),
                error = error_chain(error),
                "cannot find the holes of a thin volume, so all of it is read"
            );
        };
        thin_map::data_ranges(&self.0, device).inspect_err(warn).ok()
    }

    fn detach(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        let is_active = self.find(volume)?.is_some_and(|found| self.is_own(&found) && found.is_active());
        if is_active { self.change(volume, "lvchange", &["--activate", "n"]) } else { Ok(()) }
    }

    fn adopt(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        let is_busy =
            |it: LogicalVolume| it.is_open() && !it.tags.contains(&format!("{ADOPTED}={}", volume.name));
        let begun = Instant::now();
        while self.find(volume)?.is_some_and(is_busy) {
            if begun.elapsed() > BUSY_LIMIT {
                return Err(StorageError::Refused(format!(
                    "logical volume {} is in use",
                    self.full_name(volume)
                )));
            }
            std::thread::sleep(BUSY_LIMIT / 10);
        }
        self.adopt_open(volume)
    }

    fn remove_foreign(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError> {
        match self.find(volume)? {
            Some(found) if found.tag_values(CLUSTER).next().is_some() => Ok(vec![format!(
                "logical volume {} is kept, because it has the tag {CLUSTER}",
                self.full_name(volume)
            )]),
            Some(_) => self.change(volume, "lvremove", &["--yes"]).map(|()| Vec::new()),
            None => Ok(Vec::new()),
        }
    }

    fn adopt_open(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        let (found, adopted) = (
            self.find(volume)?.ok_or_else(|| StorageError::missing(volume))?,
            format!("{ADOPTED}={}", volume.name),
        );
        let why = if found.tags.contains(&adopted) {
            return Ok(());
        } else if found.is_thin_pool() || found.thin_pool != self.0.param("thinpool") {
            "does not match the pool's parameter thinpool"
        } else if found.tag_values(CLUSTER).any(|owner| owner != self.0.cluster.to_string()) {
            "has the tag muster.cluster of another cluster"
        } else {
            let tags = [self.cluster_tag(), format!("{CLEAN}={}", found.bytes), adopted];
            return self.change(
                volume,
                "lvchange",
                &Vec::from_iter(tags.iter().flat_map(|tag| ["--addtag", tag])),
            );
        };
        Err(StorageError::Refused(format!("logical volume {} {why}", self.full_name(volume))))
    }

    fn avoids_io_uring(&self) -> bool {
        // Requests to thick volumes have failed or hung with it on several kernels, and Proxmox avoids it there too.
        self.0.pool.param("thinpool").is_none()
    }

    fn cloning(&self) -> Option<&dyn Cloning> {
        // A thick snapshot slows down every write to its origin, and is removed with it.
        self.0.pool.param("thinpool").and(Some(self))
    }

    fn disown(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        let Some(found) =
            self.find(volume)?.filter(|it| it.tags.contains(&format!("{ADOPTED}={}", volume.name)))
        else {
            return Ok(());
        };
        // Volumes outside Muster are normally active.
        self.activate(volume, &found)?;
        let tags = found.tags.iter().filter(|tag| tag.starts_with("muster."));
        self.change(volume, "lvchange", &Vec::from_iter(tags.flat_map(|tag| ["--deltag", tag])))
    }
}

impl Cloning for Lvm {
    fn start(&self, from: &VolumeRef, to: &VolumeRef, _size_mib: u64) -> Result<(), StorageError> {
        let tool = self.tool(Some(to), "lvcreate").args(&["--snapshot", "--setactivationskip", "y"]);
        tool.args(&["--name", to.id().as_str(), "--addtag", &self.cluster_tag(), &self.full_name(from)])
            .run()
            .map(drop)
    }
}
