//! Starts the mirrors of a guest, chooses how their replicas are brought in sync, and waits for that.

use std::{sync::Arc, time::Duration};

use muster_core::calls::{MigrationOffer, MirrorLink, ResyncOffer, Sync};
use muster_host::lock;
use muster_proto::transport::DataPeer;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    Mirroring, WAIT_PERIOD, bitmaps, disk_node,
    job::{self, Job, Names, Peer},
    resync::{Changes, Resync},
};
use crate::{
    disk_data::checksums::Hasher,
    hypervisor::{
        HypervisorError, MirrorTarget,
        qemu::{
            block::graph::{self, DiskNode},
            guests::guest::{Guest, status},
            state::replicas::{CopyRecord, Status, refused},
        },
    },
    nbd::handshake::greets,
    progress::{ProgressFn, copied, copied_data},
    qmp::{Qmp, command, reply::VmStatus},
    storage::Volume,
};

/// Between two reports of progress.
const TELL_PERIOD: Duration = Duration::from_millis(500);

/// Whether a disk is the UEFI variable store. A start may have initialised it before any mirror ran, so its replica is
/// never taken to be identical.
fn is_firmware_store(guest: &Guest, disk: &DiskNode) -> bool {
    let volume = guest.spec().and_then(|spec| Some(spec.firmware_store()?.volume.name));
    disk.key.is_flash() || volume.is_some_and(|volume| disk.is(volume))
}

/// Whether a bitmap is so much larger than its disk's data that checksums are quicker, as after the trim of a large disk.
/// They skip the holes that both copies have, whereas QEMU copies some GiB of holes a second, and charges them to the
/// bandwidth limit.
fn is_mostly_holes(dirty_bytes: u64, disk: &Volume, bytes: u64) -> bool {
    const SMALL_BYTES: u64 = 4 << 30;
    const FACTOR: u64 = 4;
    let data_bytes = || disk.open_sparse().ok()?.data_bytes(bytes, bitmaps::CHUNK_BYTES);
    dirty_bytes > SMALL_BYTES && data_bytes().is_some_and(|data| dirty_bytes / FACTOR > data)
}

impl Mirroring {
    /// Opens the connections of a guest's future mirrors. No job uses them yet, and their servers refuse writes.
    pub(super) async fn connect_to_standby(
        &self,
        guest: &Guest,
        name: &str,
        offer: &MigrationOffer,
    ) -> Result<(), HypervisorError> {
        let Some(address) = offer.standby_address else { return Ok(()) };
        let (client, _turn) = (guest.control().await?, guest.mirrors.turn.lock().await);
        let certificates =
            self.volumes.users.certificates(guest.instance, &self.certificates, &guest.files.folder)?;
        for &(copy, port) in &offer.standby_ports {
            if !lock(&guest.mirrors.connected).contains_key(&copy) && greets((address, port).into()).await {
                let peer =
                    Peer { name, address, port, certificates: &certificates, holds_writes: offer.is_guarded };
                job::connect(guest, &client, copy, &peer).await?;
                lock(&guest.mirrors.connected).insert(copy, (address, port, offer.is_guarded));
            }
        }
        Ok(())
    }

    async fn begin_all(
        &self,
        guest: &Arc<Guest>,
        client: &Arc<Qmp>,
        target: &MirrorTarget,
    ) -> Result<(), HypervisorError> {
        let instance = guest.instance;
        let _turn = guest.mirrors.turn.lock().await;
        let certificates =
            self.volumes.users.certificates(instance, &self.certificates, &guest.files.folder)?;
        if status(guest, client).await? != VmStatus::Running {
            // QEMU 10 leaves the disks of a guest that has arrived inactive until it goes on; an older one has no such command.
            let _refused = client.run(command::blockdev_set_active()).await;
        }
        for link in &target.links {
            let MirrorLink { disk, copy, port, .. } = link;
            let port = port.ok_or_else(|| {
                refused(
                    instance,
                    format!("{} did not report the port on which it serves replica {copy}", target.peer),
                )
            })?;
            let is_going = self.records.going(instance).iter().any(|(going, _)| going == copy);
            let names = Names::of(*copy);
            let job = job::look(guest, client, &[&names]).await?.remove(0);
            if is_going && matches!(job, Job::Ready { .. } | Job::Copying { .. }) {
                continue;
            }
            let node = disk_node(guest, client, Some(*disk)).await?;
            if target.sync == Sync::Same
                && node.has_device
                && status(guest, client).await? == VmStatus::Running
            {
                return Err(refused(
                    instance,
                    "it is already running, so its replicas may no longer be identical to its disks",
                ));
            }
            let holds_writes = target.guard.is_some();
            let early = lock(&guest.mirrors.connected).remove(copy).filter(|_| target.sync == Sync::Same);
            let is_connected = early == Some((target.address, port, holds_writes));
            if !is_connected {
                self.clear_for_connection(guest, client, target, (*copy, port), &node).await?;
            }
            let peer = Peer {
                name: &target.peer,
                address: target.address,
                port,
                certificates: &certificates,
                holds_writes,
            };
            self.begin_one(guest, client, target, link, &node, (&peer, is_connected)).await?;
        }
        Ok(())
    }

    async fn clear_for_connection(
        &self,
        guest: &Guest,
        client: &Qmp,
        target: &MirrorTarget,
        (copy, port): (Uuid, u16),
        node: &DiskNode,
    ) -> Result<(), HypervisorError> {
        // Unlike QEMU's own attempt, this one does not stall the guest.
        if !greets((target.address, port).into()).await {
            let words = format!("{} did not respond in time on the port of replica {copy}", target.peer);
            return Err(refused(guest.instance, words));
        }
        if target.sync != Sync::Same {
            self.records.guards.release(guest.instance, &[copy]).await?;
        }
        // What a broken attempt left.
        job::end(guest, client, node, copy).await.map(drop)
    }

    async fn begin_one(
        &self,
        guest: &Arc<Guest>,
        client: &Arc<Qmp>,
        target: &MirrorTarget,
        link: &MirrorLink,
        node: &DiskNode,
        (peer, is_connected): (&Peer<'_>, bool),
    ) -> Result<(), HypervisorError> {
        let (&MirrorLink { disk, copy, .. }, instance) = (link, guest.instance);
        // The replica of a variable store is written back, so it may lose what it has acknowledged.
        // A TPM's write may reach its volume after the guest was paused and the last mirror ended.
        let is_store = is_firmware_store(guest, node) || node.device.is_tpm();
        let offer = link.offer.filter(|_| !is_store);
        let drops_trim = target.guard.is_some() && !is_store;
        // The disks share the limit.
        let bandwidth = target.bandwidth.div_ceil(u32::try_from(target.links.len()).unwrap_or(1));
        let resync =
            offer.filter(|_| target.sync == Sync::Full).and_then(|ResyncOffer { lineage, checksum_port }| {
                Some((lineage, checksum_port?, self.volumes.open_disk_of(guest, disk)?))
            });
        let status = if resync.is_some() { Status::Resyncing } else { Status::Syncing };
        let at = (peer.address, peer.port);
        self.records.put(
            copy,
            CopyRecord { at: Some(at), guard: target.guard, ..CopyRecord::new(instance, Some(disk), status) },
        )?;
        if !is_connected {
            job::connect(guest, client, copy, peer).await?;
        }
        let bytes = graph::size(guest, client, &Names::of(copy).node).await?;
        self.match_replica_size(guest, client, node, disk, bytes).await?;
        let Some((lineage, port, volume)) = resync else {
            bitmaps::reset(guest, client, node, copy, offer.map(|offer| offer.lineage)).await?;
            let full = (target.sync == Sync::Full || is_store).then_some(bandwidth);
            return job::begin(guest, client, node, copy, bytes, full, drops_trim).await;
        };
        let pair = bitmaps::find(guest, client, copy, lineage).await?;
        if pair.is_none() {
            bitmaps::reset(guest, client, node, copy, Some(lineage)).await?;
        }
        job::begin(guest, client, node, copy, bytes, None, drops_trim).await?;
        let changes = match pair {
            Some(pair)
                if !is_mostly_holes(bitmaps::dirty_bytes(guest, client, &pair).await?, &volume, bytes) =>
            {
                Changes::Bitmaps(pair)
            }
            Some(_) | None => self.checksums(instance, (&volume, bytes), peer.name, port)?,
        };
        let connection = peer.node(copy, &Names::of(copy).backup_node);
        let (guest, client) = (Arc::clone(guest), Arc::clone(client));
        Resync { guest, client, disk, copy, bytes, server: at.into(), connection, bandwidth }.spawn(changes);
        Ok(())
    }

    /// Prepares a comparison. The mirror must be running, so that it forwards every write which the map of holes lacks.
    fn checksums(
        &self,
        instance: Uuid,
        (disk, bytes): (&Volume, u64),
        peer: &str,
        port: u16,
    ) -> Result<Changes, HypervisorError> {
        let file = disk.open_sparse().map_err(|source| HypervisorError::Disk { instance, source })?;
        let peer = DataPeer::new(&self.certificates, peer);
        let peer =
            peer.map_err(|error| refused(instance, format!("cannot load the data certificate: {error}")))?;
        Ok(Changes::Checksums { disk: Hasher::new(file, bytes), port, peer })
    }

    /// Waits until all copies hold everything.
    pub(super) async fn wait_for_copies(
        &self,
        guest: &Guest,
        client: &Qmp,
        (peer, awaited): (&str, &[Uuid]),
        tell: ProgressFn<'_>,
    ) -> Result<(), HypervisorError> {
        let mut told: Option<Instant> = None;
        loop {
            guest.mirrors.look(guest, client).await?;
            let copies: Vec<CopyRecord> = awaited.iter().filter_map(|copy| self.records.get(*copy)).collect();
            let is = |status| move |copy: &CopyRecord| copy.status == status;
            if copies.len() < awaited.len() || copies.iter().any(is(Status::Broken)) {
                let mut words = format!("a mirror to {peer} failed before it was in sync");
                words.extend(copies.iter().find_map(|copy| Some(format!(": {}", copy.failure.as_ref()?))));
                return Err(refused(guest.instance, words));
            }
            if copies.iter().all(is(Status::Ready)) {
                return Ok(());
            }
            if guest.has_ended() {
                return Err(HypervisorError::NotRunning(guest.instance));
            }
            if told.is_none_or(|told| told.elapsed() > TELL_PERIOD) {
                told = Some(Instant::now());
                let (done, total) = copies
                    .iter()
                    .fold((0, 0), |(done, total), copy| (done + copy.progress.0, total + copy.progress.1));
                let copied = if copies.iter().any(is(Status::Resyncing)) { copied_data } else { copied };
                tell(copied(done, total));
            }
            sleep(WAIT_PERIOD).await;
        }
    }

    pub(super) async fn mirror_here(
        &self,
        guest: &Arc<Guest>,
        target: &MirrorTarget,
        tell: ProgressFn<'_>,
    ) -> Result<(), HypervisorError> {
        let client = guest.control().await?;
        self.begin_all(guest, &client, target).await?;
        if target.wait || target.sync == Sync::Same {
            let copies = Vec::from_iter(target.links.iter().map(|link| link.copy));
            self.wait_for_copies(guest, &client, (&target.peer, &copies), tell).await?;
        }
        Ok(())
    }
}
