//! Starts QEMU as the guest's own user, passing it open descriptors for everything that it may not open itself.

use std::{fs, time::Duration};

use muster_core::{calls::Guest, hypervisor::NicMode};
use muster_host::{OpenFiles, Process};
use tokio::time::sleep;

use super::{
    super::{Boot, GuestSpec, HypervisorError},
    PROGRAM, Qemu, SOCKET_PATH_BYTES_MAX,
    argv::{self, Machine, Nic, Sockets, StartMode},
    file_error,
    files::GuestFiles,
    probe::{self, Accel},
    record::Record,
    tap,
};
use crate::{
    cancel::Cancel,
    guest_users::{GuestProgram, listen},
    process, program_log,
    storage::DiskAddress,
};

/// Between two looks whether QEMU runs: what prepares its start takes some milliseconds.
const BEGUN_AGAIN: Duration = Duration::from_millis(1);

impl Qemu {
    /// Starts QEMU and waits until it has told what it does.
    pub(super) async fn launch(
        &self,
        spec: &GuestSpec,
        begin: StartMode,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let instance = spec.guest.uuid;
        let files = self.files(instance);
        for socket in files.sockets() {
            if socket.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
                let path = socket.to_owned();
                return Err(HypervisorError::SocketPath { path, bytes_max: SOCKET_PATH_BYTES_MAX });
            }
        }
        fs::create_dir_all(&files.folder).map_err(|source| file_error("create", &files.folder, source))?;
        self.records.break_off(instance, |_| true)?;
        let (record, mut process) = self.execute(spec, begin, &files)?;
        let begun = async {
            while !process::has_begun(&files.pid) {
                sleep(BEGUN_AGAIN).await;
            }
        };
        tokio::select! {
            () = begun => {}
            _ended = process.exited() => {}
        }
        // It is reaped when it ends, if this daemon is still there.
        tokio::spawn(async move {
            let _ended = process.exited().await;
            process.exit()
        });
        let guest = self.adopt(files, record);
        self.serves(&guest, cancel).await
    }

    /// Hands over all that the guest needs, and executes QEMU.
    fn execute(
        &self,
        spec: &GuestSpec,
        begin: StartMode,
        files: &GuestFiles,
    ) -> Result<(Record, Process), HypervisorError> {
        let guest = &spec.guest;
        let instance = guest.uuid;
        let (disks, disk_bytes_max) = self.give_disks(guest)?;
        for path in [&files.pid, &files.console_log] {
            self.users.make(instance, path)?;
        }
        let mut open = OpenFiles::default();
        let sockets = Sockets {
            control: listen(&files.control, &mut open)?,
            operator: listen(&files.operator, &mut open)?,
            console: listen(&files.console, &mut open)?,
        };
        let nic =
            match &guest.hypervisor.nic {
                NicMode::None => Nic::None,
                NicMode::User => Nic::User,
                NicMode::Bridge(bridge) => Nic::Tap(open.add(tap::open(bridge).map_err(|source| {
                    HypervisorError::Bridge { instance, bridge: bridge.clone(), source }
                })?)),
            };
        let boot = spec.boot.as_ref().map(|boot| self.lend(boot, &mut open)).transpose()?;
        let accel = probe::accel(guest.hypervisor.accel, &self.users);
        let arguments = argv::arguments(&Machine {
            uuid: instance,
            name: guest.name.as_str(),
            memory_mib: guest.memory_mib,
            vcpus: guest.vcpus,
            accel,
            disks: &disks,
            nic,
            mac: &guest.mac,
            boot: boot.as_ref(),
            files,
            sockets,
            begin,
        });
        let record = Record {
            instance,
            name: guest.name.to_string(),
            memory_mib: guest.memory_mib,
            vcpus: guest.vcpus,
            generation: guest.generation,
            accel: Some(accel.into()),
            nic: Some(guest.hypervisor.nic.clone()),
            ended: None,
        };
        // Before the process: whatever dies in between, the guest is found.
        record.write(files).map_err(|source| file_error("write", &files.record, source))?;
        let log = program_log::create(&files.log);
        let log = log.map_err(|source| file_error("write", &files.log, source))?;
        let groups = match accel {
            Accel::Kvm => probe::kvm_groups().unwrap_or_default(),
            Accel::Tcg => Vec::new(),
        };
        let program = GuestProgram {
            name: PROGRAM,
            arguments: &arguments,
            groups: &groups,
            disk_bytes_max,
            files: open,
            log: &log,
        };
        let process = self.users.spawn(instance, program);
        Ok((record, process.map_err(|source| HypervisorError::Program { program: PROGRAM, source })?))
    }

    /// Where a guest's disks are, which are its own now, and the size of the largest.
    fn give_disks(&self, guest: &Guest) -> Result<(Vec<DiskAddress>, u64), HypervisorError> {
        let failed = |source| HypervisorError::Disk { instance: guest.uuid, source };
        let (mut disks, mut bytes_max) = (Vec::new(), 0);
        for (_, disk, _) in &guest.disks {
            let store = self.disks.of(*disk);
            bytes_max = bytes_max.max(store.size(*disk).map_err(failed)?);
            let address = store.address(*disk).map_err(failed)?;
            self.users.give(guest.uuid, address.path())?;
            disks.push(address);
        }
        Ok((disks, bytes_max))
    }

    /// What a guest boots, as its QEMU finds it.
    fn lend(&self, boot: &Boot, open: &mut OpenFiles) -> Result<Boot, HypervisorError> {
        let kernel = self.users.lend(&boot.kernel, open)?;
        let initrd = boot.initrd.as_ref().map(|initrd| self.users.lend(initrd, open)).transpose()?;
        Ok(Boot { kernel, initrd, append: boot.append.clone() })
    }
}
