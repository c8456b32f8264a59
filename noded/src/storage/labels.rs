//! Stores the labels of this node's volumes, in one file each: whose disk it is, and whether a guest last wrote to it.

use std::{collections::BTreeMap, fs, path::PathBuf, sync::Mutex};

use muster_core::storage::{VolumeLabel, VolumeUse};
use muster_host::{JsonFormat, error_chain, failed, lock, remove_file_durably};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::storage::{StorageError, file_uuid, names};

const FORMAT: JsonFormat = JsonFormat { version: 1 };

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    label: VolumeLabel,
    /// The job that last changed the use, and the use before it.
    before: Option<(String, VolumeUse)>,
}

/// The labels of a node. Changes block until they are durable. Only one job at a time works on a volume.
pub(crate) struct Labels {
    folder: PathBuf,
    records: Mutex<BTreeMap<Uuid, Record>>,
}

impl Labels {
    /// Reads all labels. A damaged one counts as absent, which proves nothing.
    pub(crate) fn open(folder: PathBuf) -> Result<Self, StorageError> {
        fs::create_dir_all(&folder).map_err(failed("create", &folder))?;
        let mut records = BTreeMap::new();
        for name in names(&folder).map_err(failed("list", &folder))? {
            let Some(volume) = name.strip_suffix(".json").and_then(file_uuid) else { continue };
            match FORMAT.read(&folder.join(name)) {
                Err(error) if error.is_damage() => {
                    tracing::warn!(error = error_chain(&error), "ignoring a volume label")
                }
                read => records.extend(read?.map(|record| (volume, record))),
            }
        }
        Ok(Labels { folder, records: Mutex::new(records) })
    }

    pub(crate) fn all(&self) -> BTreeMap<Uuid, VolumeLabel> {
        lock(&self.records).iter().map(|(volume, record)| (*volume, record.label.clone())).collect()
    }

    pub(crate) fn get(&self, volume: Uuid) -> VolumeLabel {
        self.record(volume).label
    }

    pub(crate) fn change(
        &self,
        volume: Uuid,
        job: &str,
        change: impl FnOnce(&mut VolumeLabel),
    ) -> Result<(), StorageError> {
        let old = self.record(volume);
        let mut new = old.clone();
        change(&mut new.label);
        if new.label.last_use != old.label.last_use {
            new.before = Some((job.to_owned(), old.label.last_use));
        }
        if new == old { Ok(()) } else { self.write(volume, new) }
    }

    /// Reverts the promotion of volumes by a job that is being undone, whose generation will never be committed.
    pub(crate) fn revert(&self, job: &str) -> Result<(), StorageError> {
        let reverted = |(volume, Record { label, before }): (&Uuid, &Record)| {
            let (_, last_use) = before.as_ref().filter(|(by, _)| by == job)?;
            matches!(label.last_use, VolumeUse::Primary { .. })
                .then(|| (*volume, VolumeLabel { last_use: *last_use, ..label.clone() }))
        };
        let labels: Vec<_> = lock(&self.records).iter().filter_map(reverted).collect();
        labels.into_iter().try_for_each(|(volume, label)| self.write(volume, Record { label, before: None }))
    }

    pub(crate) fn remove(&self, volume: Uuid) -> Result<(), StorageError> {
        if self.path(volume).exists() {
            remove_file_durably(&self.path(volume))?;
        }
        lock(&self.records).remove(&volume);
        Ok(())
    }

    fn record(&self, volume: Uuid) -> Record {
        lock(&self.records).get(&volume).cloned().unwrap_or_default()
    }

    fn path(&self, volume: Uuid) -> PathBuf {
        self.folder.join(format!("{volume}.json"))
    }

    fn write(&self, volume: Uuid, record: Record) -> Result<(), StorageError> {
        if let Err(error) = FORMAT.write(&self.path(volume), &record) {
            // A full disk must neither keep a migrated guest paused nor leave a false label. A removal needs no space.
            tracing::warn!(%volume, error = error_chain(&error), "keeping a volume label only in memory");
            self.remove(volume)?;
        }
        lock(&self.records).insert(volume, record);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_job_reverts_a_promotion_even_after_a_restart() {
        let (folder, volume) = (tempfile::tempdir().unwrap(), Uuid::from_u128(1));
        let open = || Labels::open(folder.path().to_owned()).unwrap();
        let (replica, primary) = (VolumeUse::Replica { generation: 1 }, VolumeUse::Primary { generation: 2 });
        open().change(volume, "add", |it| it.last_use = replica).unwrap();
        open().change(volume, "failover", |it| it.last_use = primary).unwrap();
        open().revert("shutdown").unwrap();
        assert_eq!(open().get(volume).last_use, primary);
        open().revert("failover").unwrap();
        assert_eq!(open().get(volume).last_use, replica);
        fs::write(open().path(volume), "{").unwrap();
        assert_eq!(open().get(volume).last_use, VolumeUse::Unknown);
    }
}
