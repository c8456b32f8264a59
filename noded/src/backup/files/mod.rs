//! Reads single files from backups. `docs/internals/adr/0030-single-files.md` has the reasons.
//!
//! A `reader` is a thread that serves the requests for one backup. It presents the `disks` as files, and `guestfish` boots an
//! `appliance` that mounts them. This host never interprets a guest's file system. `browse` has the requests.

mod appliance;
mod browse;
mod disks;
mod guestfish;
mod reader;

use std::{
    fs,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

use muster_core::{calls::BackupImage, guest_path::GuestPath};
use muster_host::{error_chain, lock, remove_dir};
use muster_proto::v1::backup_file_event::Event;
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tonic::Status;

use self::appliance::Appliance;
use crate::{node::Node, restic::detach};

/// Each is a virtual machine.
const READERS_MAX: usize = 2;
/// The requests that wait for one reader.
const REQUESTS_MAX: usize = 8;
const IDLE_LIMIT: Duration = Duration::from_secs(300);
/// A caller that takes nothing for so long loses its request.
const SEND_LIMIT: Duration = Duration::from_secs(120);

pub(crate) enum Action {
    /// Lists the entries after a name; at most `limit`, unless that is 0.
    List {
        after: Vec<u8>,
        limit: usize,
    },
    Get,
}

pub(crate) struct Request {
    pub(crate) path: GuestPath,
    pub(crate) action: Action,
    pub(crate) events: mpsc::Sender<Result<Event, Status>>,
}

impl Request {
    /// Blocks while the caller is behind.
    fn send(&self, event: Result<Event, Status>) -> Result<(), Status> {
        match Handle::current().block_on(timeout(SEND_LIMIT, self.events.send(event))) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Status::cancelled("the caller has stopped reading")),
        }
    }
}

/// A reader that takes requests.
struct Slot {
    disks: Arc<[BackupImage]>,
    requests: SyncSender<(Request, Arc<()>)>,
    /// Each unfinished request has a reference.
    uses: Arc<()>,
}

/// The readers of a node.
pub(crate) struct Readers {
    node: Arc<Node>,
    program: PathBuf,
    appliance: Appliance,
    /// Has a directory for each reader.
    work: PathBuf,
    idle_limit: Duration,
    /// The least recently used comes first.
    slots: Mutex<Vec<Slot>>,
    /// A reader that has lost its slot keeps its permit until it has ended.
    running: Semaphore,
}

fn failure(error: &dyn std::error::Error) -> Status {
    Status::failed_precondition(error_chain(error))
}

impl Readers {
    /// Removes the mounts and files that an earlier daemon has left.
    pub(crate) fn open(node: Arc<Node>) -> Arc<Self> {
        let config = &node.config;
        let work = config.state_dir.join("readers");
        fs::read_dir(&work).into_iter().flatten().flatten().for_each(|it| detach(&it.path()));
        if let Err(error) = remove_dir(&work) {
            tracing::warn!(error = error_chain(&error), "could not remove the files of a backup's reader");
        }
        Arc::new(Readers {
            program: config.guestfish_program.clone(),
            appliance: Appliance::new(config.state_dir.join("appliance")),
            work,
            idle_limit: config
                .backup_reader_idle_s
                .map_or(IDLE_LIMIT, |it| Duration::from_secs(it.get().into())),
            slots: Mutex::default(),
            running: Semaphore::new(READERS_MAX),
            node,
        })
    }

    /// Gives a request to the reader of these disks, which is started if need be. An idle one makes room.
    pub(crate) fn submit(self: &Arc<Self>, disks: Vec<BackupImage>, request: Request) -> Result<(), Status> {
        if let Err(error) = fs::metadata(&self.program) {
            return Err(Status::failed_precondition(format!(
                "install the package guestfish there: cannot run {}: {error}",
                self.program.display()
            )));
        }
        let mut slots = lock(&self.slots);
        let slot = match slots.iter().position(|slot| *slot.disks == *disks) {
            Some(index) => slots.remove(index),
            None => {
                if slots.len() == READERS_MAX {
                    let busy = || {
                        Status::resource_exhausted(format!(
                            "it is reading {READERS_MAX} other backups: try again later"
                        ))
                    };
                    let idle =
                        slots.iter().position(|slot| Arc::strong_count(&slot.uses) == 1).ok_or_else(busy)?;
                    slots.remove(idle);
                }
                start(self, disks.into())?
            }
        };
        let sent = slot.requests.try_send((request, Arc::clone(&slot.uses)));
        slots.push(slot);
        sent.map_err(|_| {
            Status::resource_exhausted(format!(
                "{REQUESTS_MAX} requests are waiting for this backup: try again later"
            ))
        })
    }
}

/// Starts a thread of its own, because guestfish and restic end with the thread that has started them.
fn start(readers: &Arc<Readers>, disks: Arc<[BackupImage]>) -> Result<Slot, Status> {
    let (requests, queue) = sync_channel(REQUESTS_MAX);
    let (readers, own, runtime) = (Arc::clone(readers), Arc::clone(&disks), Handle::current());
    let run = move || {
        let _context = runtime.enter();
        // It waits only for a reader that is ending.
        let _permit = runtime.block_on(readers.running.acquire());
        reader::run(&readers, &own, queue);
    };
    thread::Builder::new().name("backup-reader".to_owned()).spawn(run).map_err(|error| failure(&error))?;
    Ok(Slot { disks, requests, uses: Arc::default() })
}
