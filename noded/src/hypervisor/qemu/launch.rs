//! Starts QEMU as the guest's own user, passing it open descriptors for everything that it may not open itself.

use std::{fs, os::fd::OwnedFd, sync::Arc, time::Duration};

use muster_core::{
    params::Accel,
    spec::{GuestSpec, Layout, Machine},
};
use muster_host::{OpenFiles, Process};
use tokio::time::sleep;

use super::{
    super::{HypervisorError, StartRequest},
    PROGRAM, Qemu, SOCKET_PATH_BYTES_MAX,
    argv::{self, Resources, Sockets, StartMode, nics::TapFds},
    file_error,
    files::GuestFiles,
    probe,
    record::Record,
    vnc,
};
use crate::{
    cancel::Cancel,
    guest_users::{GuestProgram, listen},
    network::{self, Routing},
    process, program_log,
};

/// Between two looks whether QEMU runs: what prepares its start takes some milliseconds.
const BEGUN_AGAIN: Duration = Duration::from_millis(1);

impl Qemu {
    /// Starts QEMU and waits until it has told what it does.
    pub(super) async fn launch(
        &self,
        request: &StartRequest,
        begin: StartMode,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let instance = request.guest.uuid;
        let files = self.files(instance);
        for socket in files.sockets() {
            if socket.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
                let path = socket.to_owned();
                return Err(HypervisorError::SocketPath { path, bytes_max: SOCKET_PATH_BYTES_MAX });
            }
        }
        let machine = self.machine(&request.guest).await?;
        fs::create_dir_all(&files.folder).map_err(|source| file_error("create", &files.folder, source))?;
        self.records.break_off(instance, |_| true)?;
        let (record, mut process) = self.execute(request, machine, begin, &files).await?;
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
    async fn execute(
        &self,
        request: &StartRequest,
        machine: Machine,
        begin: StartMode,
        files: &GuestFiles,
    ) -> Result<(Record, Process), HypervisorError> {
        let guest = &request.guest;
        let instance = guest.uuid;
        let refused = |words| HypervisorError::Start { instance, words };
        argv::check(guest, request.boot.as_ref())
            .and_then(|()| network::check_ssh_ports(&guest.nics))
            .map_err(refused)?;
        let (mut disks, mut sizes) = (Vec::new(), Vec::new());
        for disk in &guest.disks {
            let (address, bytes) = self.give_disk(instance, disk)?;
            disks.push(self.volume(&guest.hv, disk, (address, bytes)).await);
            sizes.push(bytes);
        }
        for path in [&files.pid, &files.console_log] {
            self.users.make(instance, path)?;
        }
        let mut open = OpenFiles::default();
        let sockets = Sockets {
            control: listen(&files.control, &mut open)?,
            operator: listen(&files.operator, &mut open)?,
            console: listen(&files.console, &mut open)?,
            agent: guest.hv.use_guest_agent.then(|| listen(&files.agent, &mut open)).transpose()?,
        };
        let kernel = self.lend_kernel(request, &mut open)?;
        let cdroms = self.lend_cdroms(guest, &mut open)?;
        let vnc = vnc::prepare(guest, files, &mut open).await?;
        self.write_seed(guest, files)?;
        self.prepare_firmware(guest, begin, files)?;
        let mut layout = argv::layout::of(guest);
        let taps = connect_nics(guest, machine.accel, &mut layout, begin, &mut open).await?;
        let resources = Resources { files, sockets, disks, taps, kernel, cdroms, vnc };
        let arguments = argv::arguments(guest, &machine, &resources, begin);
        let groups = if machine.accel == Accel::Kvm { probe::kvm_groups() } else { None };
        let (machine, layout) = (Some(machine), Some(Box::new(layout)));
        let spec = Some(Arc::new(GuestSpec { machine, layout, ..guest.clone() }));
        let record = Record { instance, generation: guest.generation, spec, ended: None };
        // Before the process: whatever dies in between, the guest is found.
        record.write(files).map_err(|source| file_error("write", &files.record, source))?;
        let log = program_log::create(&files.log);
        let log = log.map_err(|source| file_error("write", &files.log, source))?;
        let program = GuestProgram {
            name: PROGRAM,
            arguments: &arguments,
            groups: &groups.unwrap_or_default(),
            disk_bytes_max: sizes.into_iter().max().unwrap_or(0),
            keeps_buffers: resources.disks.iter().any(|disk| disk.is_direct(&guest.hv)),
            files: open,
            log: &log,
        };
        let process = self.users.spawn_growable(instance, program);
        Ok((record, process.map_err(|source| HypervisorError::Program { program: PROGRAM, source })?))
    }
}

/// Creates the tap devices of a guest's bridged and routed NICs, and records them in its layout.
async fn connect_nics(
    guest: &GuestSpec,
    accel: Accel,
    layout: &mut Layout,
    begin: StartMode,
    open: &mut OpenFiles,
) -> Result<Vec<Option<TapFds>>, HypervisorError> {
    let (queues, is_arriving) = (argv::nics::queues(&guest.hv), begin == StartMode::Incoming);
    let routing = if is_arriving { Routing::Deferred } else { Routing::Now };
    let mut pass = |fds: Vec<OwnedFd>| fds.into_iter().map(|fd| open.add(fd).to_string()).collect();
    let mut taps = Vec::new();
    for (index, nic) in guest.nics.iter().enumerate() {
        if !nic.params.mode.has_tap() {
            taps.push(None);
            continue;
        }
        let arriving = is_arriving.then(|| argv::layout::placement(layout, nic.id));
        let vhost = argv::nics::vhost(&guest.hv, accel, nic, arriving);
        let tap = network::connect(guest, index, nic, queues, vhost, routing).await?;
        tap.record(nic, layout);
        taps.push(Some(TapFds { queues: pass(tap.queues), vhost: pass(tap.vhost) }));
    }
    Ok(taps)
}
