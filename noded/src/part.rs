//! The part of a node daemon that runs guests: its state reports and its wiring into the daemon.

use std::{future::ready, path::Path, sync::Arc, time::Instant};

use futures::future::BoxFuture;
use muster_core::{devices::PoolName, disk_template::DiskTemplate, spec::GuestSpec};
use muster_host::{error_chain, lock, tasks::Task};
use muster_node::{Agent, JobCalls, NodePart, PartError, PartOpener, directory_space};
use muster_proto::{
    convert::{encode_spec, host::encode_cpu},
    v1::{
        self, host_shutdown_service_server::HostShutdownServiceServer,
        node_backup_file_service_server::NodeBackupFileServiceServer,
        node_image_service_server::NodeImageServiceServer, node_service_server::NodeServiceServer,
        transfer_service_server::TransferServiceServer,
    },
};
use tonic::service::Routes;
use uuid::Uuid;

use crate::{
    backup::{files::Readers, standby},
    hypervisor::{
        HypervisorError, IoError, MirrorReport, RunState, configure_replica_timeout, watch_host_cpu,
    },
    images::{self, ImageGrpc},
    load::HostSample,
    network::{configure_site_script, filter, firewall},
    node::Node,
    service::{BackupFileGrpc, FirewallGrpc, HostShutdownGrpc, NodeGrpc, TransferGrpc},
    share::ShareProbe,
    storage::{StorageError, is_base},
};

/// Bytes in a MiB.
const MIB: u64 = 1024 * 1024;

/// Files that are told of; who has more looks at the directory.
const UNKNOWN_FILES_MAX: usize = 1000;

/// Runs guests, with their disks and OS definitions.
pub const GUESTS: PartOpener = PartOpener {
    runs_guests: true,
    open: |_, config, changes| {
        Box::pin(async move {
            let filters = firewall::Adoption::begin(config).await;
            let node = Arc::new(Node::open(config, changes.clone()).await?);
            filters.finish(&node.running_specs()).await;
            Task::essential("spoof-filter").spawn(filter::watch(changes.clone()));
            Task::essential("firewall").spawn(firewall::watch(changes.clone()));
            let cpu = Arc::clone(&node.cpu);
            Task::optional("host-cpu").spawn(watch_host_cpu(move |found| {
                *lock(&cpu) = encode_cpu(found);
                changes.send_replace(());
            }));
            if let Some(heartbeats) = &node.heartbeats {
                let node = Arc::downgrade(&node);
                heartbeats.write(&config.name, move || Some(node.upgrade()?.runs_shared_disks()))?;
            }
            Task::optional("volume-sweep").spawn(crate::node::volume_calls::sweep(Arc::downgrade(&node)));
            Task::optional("trash-pressure").spawn(crate::trash::watch(Arc::downgrade(&node)));
            let node: Arc<dyn NodePart> = node;
            Ok(node)
        })
    },
};

impl Node {
    fn running_specs(&self) -> Vec<Arc<GuestSpec>> {
        self.hypervisors.states().0.into_iter().filter(|it| it.is_up()).filter_map(|it| it.spec).collect()
    }

    fn runs_shared_disks(&self) -> bool {
        let mut specs = self.running_specs().into_iter();
        specs.any(|spec| spec.disks.iter().any(|disk| disk.volume.pool == PoolName::SHARED_FILE))
    }

    fn report_guests(&self, state: &mut v1::NodeState) -> Vec<HypervisorError> {
        let (guests, problems) = self.hypervisors.states();
        let mirrors = self.hypervisors.mirrors().ok();
        let reports = |instance| mirrors.map(|mirrors| mirrors.report(instance)).unwrap_or_default();

        for guest in guests {
            let frozen = mirrors.is_some_and(|mirrors| mirrors.is_frozen(guest.instance));
            // Read first: if they are ending, the guest is known to have halted.
            let mirrors = reports(guest.instance).into_iter().map(Into::into).collect();
            let has_halted = guest.is_up() && self.hypervisors.has_halted(guest.instance);
            state.guests.push(v1::GuestState {
                instance_uuid: guest.instance.to_string(),
                state: run_state(if has_halted || frozen { RunState::Paused } else { guest.state }).into(),
                memory_mib: guest.memory_mib,
                vcpus: guest.vcpus,
                generation: guest.generation,
                spec: guest.spec.as_deref().map(encode_spec).unwrap_or_default(),
                mirrors,
                vnc_address: guest.vnc_address.unwrap_or_default(),
                io_error: guest.io_error.map(io_error),
                stats: guest.stats.map(Into::into),
                disk_io: guest.disk_io.unwrap_or_default(),
                frozen,
                crash_cause: guest.crash_cause.unwrap_or_default(),
            });
        }
        // After the mirrors: one that is reported as ready has its guard by now.
        state.guards.extend(mirrors.iter().flat_map(|mirrors| mirrors.guards()).map(v1::GuardReport::from));
        problems
    }

    fn report_load(&self, state: &mut v1::NodeState) {
        if state.load.is_some_and(|load| load.simulated) {
            match self.faults.load() {
                Ok(load) => lock(&self.simulated_load).report(&load, || self.hypervisors.states().0, state),
                Err(why) => state.warnings.push(why),
            }
        } else {
            lock(&self.load_meter).report(Instant::now(), || HostSample::read(Path::new("/proc")), state);
        }
    }

    fn report_disks(&self, state: &mut v1::NodeState) -> Result<(), StorageError> {
        let mut listing = self.disks.own().list()?;
        listing.unknown.retain(|name| name != images::DIRECTORY && name != standby::DIRECTORY);
        listing.unknown.retain(|name| !name.starts_with(crate::storage::IDENTITY_FILE));
        state.storage_identity = self.disks.own().identity();
        listing.own.retain(|disk| !is_base(&disk.disk.to_string()));
        add_unknown(state, listing.unknown);
        state.disks.extend(listing.own.into_iter().map(|disk| v1::DiskFile {
            uuid: disk.disk.to_string(),
            size_mib: disk.bytes.div_ceil(MIB),
            used_bytes: disk.used_bytes,
        }));
        Ok(())
    }

    fn report_exports(&self, state: &mut v1::NodeState) -> Result<(), StorageError> {
        let listing = self.exports.list()?;
        add_unknown(state, listing.unknown);
        state.exports.extend(listing.own.into_iter().map(|export| export.to_string()));
        Ok(())
    }
}

/// Names files that are nobody's, as far as there is room.
fn add_unknown(state: &mut v1::NodeState, files: Vec<String>) {
    let room = UNKNOWN_FILES_MAX.saturating_sub(state.unknown_files.len());
    if files.len() > room {
        state.problems.push(format!("{} more unknown files are not listed", files.len() - room));
    }
    state.unknown_files.extend(files.into_iter().take(room));
}

fn run_state(state: RunState) -> v1::RunState {
    match state {
        RunState::Running => v1::RunState::Running,
        RunState::Paused => v1::RunState::Paused,
        RunState::ShutDown => v1::RunState::ShutDown,
        RunState::Crashed => v1::RunState::Crashed,
        RunState::HostShutdown => v1::RunState::HostShutdown,
        RunState::Stopped => v1::RunState::Stopped,
    }
}

fn io_error(IoError { volume, no_space, reason }: IoError) -> v1::GuestIoError {
    v1::GuestIoError {
        volume_uuid: volume.map(|volume| volume.to_string()).unwrap_or_default(),
        no_space,
        reason,
    }
}

impl From<MirrorReport> for v1::MirrorState {
    fn from(mirror: MirrorReport) -> Self {
        v1::MirrorState {
            copy_uuid: mirror.copy.to_string(),
            status: v1::MirrorStatus::from(mirror.status).into(),
            done_bytes: mirror.done_bytes,
            total_bytes: mirror.total_bytes,
        }
    }
}

impl NodePart for Node {
    fn reload(&self, config: &muster_host::Config) {
        configure_site_script(&config.tap_script);
        configure_replica_timeout(config.replica_timeout_s);
        self.oses.definitions.set_folders(config);
    }

    fn report(&self, state: &mut v1::NodeState) {
        let kept = [DiskTemplate::File, DiskTemplate::Mirror]
            .into_iter()
            .chain(self.disks.has_shared_dir().then_some(DiskTemplate::SharedFile));
        state.disk_templates.extend(kept.map(|template| template.as_str().to_owned()));
        state.cpu.clone_from(&lock(&self.cpu));
        state.spoof_filter_error = filter::last_error();
        state.firewall = Some(firewall::report());
        let mut problems = Vec::new();
        problems.extend(self.report_guests(state).iter().map(|error| error_chain(error)));
        // After the guests: a report that shows one as shut down for its host must not invite its restart.
        state.stopping = self.guest_calls.marker.is_set();
        self.report_load(state);
        if let Some(share) = self.share.as_ref().map(ShareProbe::problems) {
            problems.extend(share.access);
            state.warnings.extend(share.locks);
        }
        problems.extend(self.report_disks(state).err().map(|error| error_chain(&error)));
        problems.extend(self.report_exports(state).err().map(|error| error_chain(&error)));
        problems.extend(self.oses.images.list().err().map(|error| error_chain(&error)));
        match self.serving.served() {
            Ok(served) => state.served_copies.extend(served.iter().map(Uuid::to_string)),
            Err(error) => problems.push(error_chain(&error)),
        }
        state.too_full_for_trash = self.disks.is_too_full_for_trash(self.disks.own().folder());
        match self.disks.own().space() {
            Ok(space) => (state.disk_total_mib, state.disk_free_mib) = (space.total / MIB, space.free / MIB),
            Err(error) => problems.push(error_chain(&error)),
        }
        state.directories.extend([
            directory_space(v1::DirectoryKind::Exports, &self.export_dir),
            directory_space(v1::DirectoryKind::Images, &self.oses.images.directory),
            directory_space(v1::DirectoryKind::ResticCache, &self.restic.cache),
        ]);
        state.problems.extend(problems);
    }

    fn greet(&self, present: &[(Uuid, u64)], _answer: &mut v1::HelloResponse) -> Result<(), PartError> {
        Ok(self.hypervisors.kill_past(present)?)
    }

    fn run_hooks<'a>(&'a self, _agent: &'a Agent, _run: v1::RunHooksRequest) -> BoxFuture<'a, ()> {
        Box::pin(ready(()))
    }

    /// Guests and disks stay: the cluster may want them back.
    fn forget_cluster(&self) -> Result<(), PartError> {
        Ok(())
    }

    fn calls(&self) -> Vec<Arc<dyn JobCalls>> {
        let transfers: Arc<dyn JobCalls> = self.transfers.clone();
        vec![Arc::new(self.calls.clone()), transfers]
    }

    fn add_services(self: Arc<Self>, agent: &Arc<Agent>, routes: Routes) -> Routes {
        let (store, transfers) = (self.oses.images.clone(), self.transfers.clone());
        let images = ImageGrpc { agent: Arc::clone(agent), store, transfers };
        let files = BackupFileGrpc { agent: Arc::clone(agent), readers: Readers::open(Arc::clone(&self)) };
        let shutdown = HostShutdownGrpc { agent: Arc::clone(agent), node: Arc::clone(&self) };
        let transfers = TransferGrpc { agent: Arc::clone(agent), node: Arc::clone(&self) };
        routes
            .add_service(TransferServiceServer::new(transfers))
            .add_service(HostShutdownServiceServer::new(shutdown))
            .add_service(NodeImageServiceServer::new(images))
            .add_service(NodeBackupFileServiceServer::new(files))
            .add_service(FirewallGrpc(Arc::clone(agent)).into_server())
            .add_service(NodeServiceServer::new(NodeGrpc::new(Arc::clone(agent), self)))
    }
}
