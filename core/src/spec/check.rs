//! Checks of a guest's parameters against each other and against its devices.

use super::GuestSpec;
use crate::{
    devices::Slot,
    node_access::FilePath,
    params::{
        BootOrder, CdromType, Chipset, DiskAio, DiskCache, DiskType, HvParams, NicMode, ParamError,
        ParamValue, Params, ScsiController, ValueKind, Vga,
    },
};

/// The last slot of a PCI bus.
const PCI_SLOT_LAST: u32 = 31;

fn wrong(name: &str, value: &str, accepted: &str) -> Result<(), ParamError> {
    Err(ParamError::value(HvParams::NAME, name, value, accepted))
}

impl HvParams {
    /// Returns the parameters that name a file on the node, with their values.
    pub(crate) fn paths(&self) -> Vec<(&'static str, String)> {
        let paths = self.entries().filter(|(def, path)| def.kind == ValueKind::Path && path.starts_with('/'));
        paths.map(|(def, path)| (def.name, path)).collect()
    }

    /// Checks the parameters against each other, and each path against the allowed directories.
    pub fn check<'a>(&self, roots: impl Iterator<Item = &'a FilePath> + Clone) -> Result<(), ParamError> {
        if self.disk_aio == DiskAio::Native && self.disk_cache != DiskCache::None {
            return wrong("disk_aio", "native", "threads or io_uring, unless disk_cache=none");
        }
        if self.vnc_bind_address.is_some() && self.display() == Vga::None {
            return wrong("vga", "none", "a display adapter, because vnc_bind_address is set");
        }
        if self.machine_layout.is_ganeti() && self.machine_version.chipset() != Chipset::Pc {
            return wrong(
                "machine_layout",
                self.machine_layout.as_str(),
                "muster, unless machine_version is a pc type",
            );
        }
        if self.secure_boot && self.machine_version.chipset() != Chipset::Q35 {
            let accepted = "a q35 type, because secure_boot needs its protected firmware memory";
            return wrong("machine_version", self.machine_version.as_str(), accepted);
        }
        if self.secure_boot && self.kernel_path.is_some() {
            return wrong("secure_boot", "True", "false, because the firmware does not verify kernel_path");
        }
        for (name, path) in self.paths() {
            if !roots.clone().any(|root| std::path::Path::new(&path).starts_with(root.as_str())) {
                let listed: Vec<&str> = roots.map(FilePath::as_str).collect();
                let listed = if listed.is_empty() { "there are none".to_owned() } else { listed.join(", ") };
                let advice = "an admin can add one with gnt-cluster modify --allow-path DIRECTORY";
                return wrong(
                    name,
                    &path,
                    &format!("a path below an allowed directory ({listed}); {advice}"),
                );
            }
        }
        Ok(())
    }
}

impl GuestSpec {
    /// Returns the parameters that name a file on the node, with their values.
    pub fn paths(&self) -> Vec<(&'static str, String)> {
        self.hv.paths()
    }

    /// Refuses a guest that QEMU could not start. `roots` are the cluster's allowed directories.
    pub fn check<'a>(&self, roots: impl Iterator<Item = &'a FilePath> + Clone) -> Result<(), ParamError> {
        self.hv.check(roots)?;
        if self.hv.boot_order == BootOrder::Cdrom && self.hv.cdrom_image_path.is_none() {
            return wrong("boot_order", "cdrom", "cdrom_image_path=FILE with it");
        }
        for (index, name) in self.hv.uploaded_cdroms().into_iter().enumerate() {
            if let Some(name) = name.filter(|_| self.cdrom_images[index].is_none()) {
                let accepted = "an absolute path, or the name of an ISO image in gnt-os list";
                return wrong(HvParams::CDROMS[index], name.as_str(), accepted);
            }
        }
        if self.hv.tpm && self.tpm_store().is_none() {
            let accepted = match self.disks.is_empty() {
                true => "false, because an instance without disks cannot store a TPM's state".to_owned(),
                false => format!(
                    "a volume for its state: add one with gnt-instance modify -H tpm=true {}",
                    self.name
                ),
            };
            return wrong("tpm", "True", &accepted);
        }
        self.check_topology()?;
        self.check_dedicated()?;
        self.check_addresses()?;
        for (index, nic) in self.nics.iter().enumerate() {
            nic.params.check().map_err(|why| ParamError(format!("NIC {index}: {why}")))?;
            if nic.params.mode == NicMode::Routed && nic.ip.is_none() {
                let why = ParamError::value("NIC", "mode", "routed", "ip=ADDRESS with it");
                return Err(ParamError(format!("NIC {index}: {why}")));
            }
        }
        Ok(())
    }

    fn check_dedicated(&self) -> Result<(), ParamError> {
        let (hv, vcpus, mib) = (&self.hv, self.be.vcpus_max(), self.be.memory_mib());
        if !u32::try_from(hv.cpu_mask.sets().len()).is_ok_and(|sets| sets == 1 || sets == vcpus) {
            let accepted = format!("one set of CPUs, or one for each vCPU that the guest can have ({vcpus})");
            return wrong("cpu_mask", &hv.cpu_mask.show(), &accepted);
        }
        if let Some(pages) = hv.hugepages.filter(|pages| !mib.is_multiple_of(pages.mib())) {
            return wrong("hugepages", pages.as_str(), &format!("a size that divides maxmem={mib}"));
        }
        if hv.balloon && hv.locks_memory() {
            return wrong(
                "balloon",
                "True",
                "false, because hugepages and pci_devices keep the memory allocated",
            );
        }
        Ok(())
    }

    fn check_topology(&self) -> Result<(), ParamError> {
        let (hv, vcpus) = (&self.hv, self.be.vcpus_max());
        let parts = [hv.cpu_sockets.0, hv.cpu_cores.0, hv.cpu_threads.0];
        let product: u32 = parts.iter().filter(|count| **count > 0).product();
        let fits = if parts.contains(&0) { vcpus.is_multiple_of(product) } else { vcpus == product };
        if fits {
            return Ok(());
        }
        let [sockets, cores, threads] = parts;
        let total = if vcpus == self.be.vcpus.0 { "vcpus" } else { "vcpus_ceiling" };
        Err(ParamError(format!(
            "invalid hypervisor parameters cpu_sockets={sockets}, cpu_cores={cores}, cpu_threads={threads}: expected \
             counts that multiply to {total}={vcpus}, where 0 is derived from the others"
        )))
    }

    fn check_addresses(&self) -> Result<(), ParamError> {
        let (hv, count) = (&self.hv, self.data_disks().count());
        let chipset = hv.machine_version.chipset();
        let (name, value, count_max) = match (hv.disk_type, chipset, hv.scsi_controller_type) {
            (DiskType::Ide, Chipset::Q35, _) => ("disk_type", "ide", 6),
            (DiskType::Ide, Chipset::Pc, _) => ("disk_type", "ide", 4),
            (DiskType::ScsiHd, _, ScsiController::Lsi) => ("scsi_controller_type", "lsi", 7),
            (DiskType::ScsiHd | DiskType::Paravirtual, _, _) => ("", "", count),
        };
        if count > count_max {
            return wrong(
                name,
                value,
                &format!("another type for {count} disks: this one takes {count_max}"),
            );
        }
        let drives = hv.cdrom_types().into_iter().filter(|model| *model == Some(CdromType::Ide)).count();
        if hv.disk_type == DiskType::Ide && count + drives > count_max {
            let accepted = format!(
                "scsi-cd, because the IDE controller takes {count_max} devices and has {count} disks"
            );
            return wrong("cdrom_disk_type", "ide", &accepted);
        }
        let first = hv.kvm_pci_reservations.0;
        let last_port = self.slots().filter_map(Slot::port).max().map_or(0, u32::from);
        if chipset == Chipset::Pc && first + last_port > PCI_SLOT_LAST {
            let accepted = format!(
                "q35, because the disks and NICs do not fit between kvm_pci_reservations={first} and slot 31"
            );
            return wrong("machine_version", hv.machine_version.as_str(), &accepted);
        }
        Ok(())
    }
}
