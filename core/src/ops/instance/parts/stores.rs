//! Adds the volumes that hold a guest's UEFI variables and the state of its TPM.
//!
//! They follow the disks in an instance's list, so they are mirrored, moved and backed up like those. One that the guest
//! no longer uses stays, because it may hold the only key to an encrypted disk.

use std::sync::Arc;

use super::draft::{self, Draft};
use crate::{
    devices::{DeviceName, Slot},
    model::CopyState,
    ops::{Refusal, common::volumes},
    params::Firmware,
    storage::VolumeRequest,
};

/// The parameters that decide which stores a guest needs.
pub(crate) const PARAMETERS: [&str; 3] = ["firmware", "secure_boot", "tpm"];
/// The smallest volume. OVMF's variables take 528 KiB of it.
const STORE_MIB: u64 = 1;

impl Draft<'_> {
    /// Appends an empty store beside the first disk. The node initialises it at the guest's first start.
    pub(crate) fn add_store(&mut self, slot: Slot, state: CopyState) -> Result<(), Refusal> {
        let label = volumes::STORE_NAMES.iter().find(|(of, _)| *of == slot).map(|(_, name)| *name);
        let (index, name) = (self.instance.disks.len(), label.and_then(DeviceName::parse));
        draft::name_free(&self.instance.disks, index, name.as_ref())?;
        let request =
            self.instance.disks.first().map(|disk| VolumeRequest::beside(&disk.volume)).unwrap_or_default();
        self.insert_volume(index, slot, STORE_MIB, &request, state)?;
        let store = &mut self.instance.disks[index];
        if let Some(info) = store.volume.info.as_mut().map(Arc::make_mut) {
            volumes::set_label(info, label);
        }
        store.name = name;
        Ok(())
    }

    /// Lists the stores that the instance needs and lacks. Without disks it can have none.
    fn missing_stores(&self) -> Vec<Slot> {
        let (hv, disks) = (self.cluster.hv_of(&self.instance), &self.instance.disks);
        let needed = [(hv.firmware == Firmware::Uefi).then_some(Slot::Firmware), hv.tpm.then_some(Slot::Tpm)];
        let is_missing = |slot: &Slot| !disks.is_empty() && disks.iter().all(|disk| disk.slot != *slot);
        needed.into_iter().flatten().filter(is_missing).collect()
    }

    pub(crate) fn lacks_stores(&self) -> bool {
        !self.missing_stores().is_empty()
    }

    pub(crate) fn add_missing_stores(&mut self, state: CopyState) -> Result<(), Refusal> {
        self.missing_stores().into_iter().try_for_each(|slot| self.add_store(slot, state))
    }
}
