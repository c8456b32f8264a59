//! The life of one reader: it opens the disks, boots the appliance, and serves requests until it is idle or fails.

use std::{
    cell::RefCell,
    path::Path,
    sync::{
        Arc,
        atomic::Ordering,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

use muster_core::calls::BackupImage;
use muster_host::{error_chain, failed, lock, make_private_dir};
use tempfile::TempDir;
use tonic::Status;
use uuid::Uuid;

use super::{
    Readers, Request,
    browse::Browser,
    disks::{self, Reads, Source},
    failure,
    guestfish::{Failure, Guestfish},
};
use crate::{
    backup::{
        BackupError, Result,
        chain::Chain,
        directory::Directory,
        offsite::{
            download,
            segments::{Disk, Stored},
        },
    },
    cancel::Cancel,
    restic::{DISKS, detach},
    storage::MIB,
};

const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Reading the index of a large remote takes minutes.
const MOUNT_LIMIT: Duration = Duration::from_secs(1200);

/// A request, and the reference by which its reader counts as busy.
type Queued = (Request, Arc<()>);

struct Reader<'a> {
    readers: &'a Readers,
    images: &'a Arc<[BackupImage]>,
    queue: Receiver<Queued>,
    /// The request that is being served.
    current: RefCell<Option<Queued>>,
}

/// Explains an error of a disk. Pruning looks like damage to a reader.
fn unreadable(why: &str) -> Status {
    Status::data_loss(format!("the backup has been pruned meanwhile, or cannot be read: {why}"))
}

impl Reader<'_> {
    /// Keeps further requests away, unless one is waiting and `is_idle` is set. Returns that.
    fn retire(&self, is_idle: bool) -> Option<Queued> {
        let mut slots = lock(&self.readers.slots);
        let waiting = is_idle.then(|| self.queue.try_recv().ok()).flatten();
        slots.retain(|slot| waiting.is_some() || !Arc::ptr_eq(&slot.disks, self.images));
        waiting
    }

    /// Waits for the next request; `None` once it is idle, or another reader needs its place.
    fn next(&self, guestfish: &mut Guestfish<'_>) -> std::result::Result<Option<Queued>, Status> {
        let since = Instant::now();
        while since.elapsed() < self.readers.idle_limit {
            match self.queue.recv_timeout(POLL_PERIOD) {
                Ok(queued) => return Ok(Some(queued)),
                Err(RecvTimeoutError::Timeout) => drop((guestfish.watch)()?),
                Err(RecvTimeoutError::Disconnected) => return Ok(None),
            }
        }
        Ok(self.retire(true))
    }

    fn serve(&self, browser: &mut Browser<'_>) -> std::result::Result<(), Status> {
        while let Some(queued) = self.next(&mut browser.guestfish)? {
            let (request, _) = &queued;
            match if request.events.is_closed() { Ok(()) } else { browser.answer(request) } {
                Ok(()) => {}
                Err(Failure::Command(status)) if browser.is_alive() => drop(request.send(Err(status))),
                Err(Failure::Command(status) | Failure::Fatal(status)) => {
                    self.current.replace(Some(queued));
                    return Err(status);
                }
            }
        }
        Ok(())
    }

    /// Works on open disks. `supervise` fails once their source has.
    fn run_on(
        &self,
        directory: &Path,
        sources: Vec<Source>,
        supervise: &mut dyn FnMut() -> Result<()>,
    ) -> std::result::Result<(), Status> {
        let (readers, owner, reads) = (self.readers, Uuid::new_v4(), Arc::new(Reads::default()));
        let appliance = readers.appliance.prepare(&readers.program).map_err(|error| failure(&error))?;
        let (mount, temporary, count) = (directory.join(DISKS), directory.join("tmp"), sources.len());
        make_private_dir(&temporary).map_err(|error| failure(&error))?;
        readers.node.users.give(owner, &temporary).map_err(|error| failure(&error))?;
        let _mounted = disks::mount(&mount, sources, readers.node.users.uid(owner), Arc::clone(&reads))
            .map_err(|error| failure(&error))?;

        let mut watch = || {
            supervise().map_err(|error| unreadable(&error_chain(&error)))?;
            lock(&reads.error)
                .as_deref()
                .map_or(Ok(reads.count.load(Ordering::Relaxed)), |why| Err(unreadable(why)))
        };
        let guestfish = Guestfish::start(readers, owner, &appliance, &temporary, &mut watch)?;
        let browser = Browser::launch(guestfish, (0..count).map(|index| mount.join(index.to_string())));
        self.serve(&mut browser.map_err(|(Failure::Command(status) | Failure::Fatal(status))| status)?)
    }

    fn open_local(&self, image: &BackupImage, scratch: &Path) -> Result<Source> {
        let BackupImage::Layer { directory, name, index, size_mib, .. } = image else {
            return Err(BackupError::Refused("only a generation has single files".to_owned()));
        };
        let directory = Directory::own(&self.readers.node.backup_path(*directory))?;
        let disk = Chain::open(&directory, name, *index, *size_mib)
            .and_then(|chain| Disk::new(chain, size_mib.saturating_mul(MIB), scratch, &Cancel::default()));
        let disk = Box::new(disk.map_err(|error| directory.blame(name, error))?);
        Ok(Source::Local { disk, directory, name: name.clone() })
    }

    fn run(&self, directory: &Path) -> std::result::Result<(), Status> {
        let (mut stored, mut access) = (Vec::new(), None);
        for image in self.images.iter() {
            if let BackupImage::Remote { remote, snapshot, index, size_mib, segments } = image {
                let (snapshot, segments, bytes) =
                    (snapshot.clone(), segments.clone(), size_mib.saturating_mul(MIB));
                stored.push(Stored { snapshot, index: *index, bytes, segments });
                access = Some(remote);
            }
        }
        let Some(remote) = access else {
            let sources =
                self.images.iter().map(|image| self.open_local(image, directory)).collect::<Result<_>>();
            return self.run_on(
                directory,
                sources.map_err(|error| unreadable(&error_chain(&error)))?,
                &mut || Ok(()),
            );
        };

        let (begun, result) = (RefCell::new(Some(Instant::now())), RefCell::new(Ok(())));
        let tick = || match begun.borrow().is_some_and(|it| it.elapsed() > MOUNT_LIMIT) {
            true => Err(BackupError::Refused(format!(
                "restic has not opened it within {} s",
                MOUNT_LIMIT.as_secs()
            ))),
            false => Ok(()),
        };
        let mounted =
            download::browse(&self.readers.node.restic, remote, &stored, &tick, |disks, supervise| {
                begun.replace(None);
                *result.borrow_mut() =
                    self.run_on(directory, disks.into_iter().map(Source::Remote).collect(), supervise);
                Ok(())
            });
        mounted.map_err(|error| unreadable(&error_chain(&error))).and(result.into_inner())
    }
}

/// Serves requests, and answers those that are left with the reason for its end.
pub(super) fn run(readers: &Readers, images: &Arc<[BackupImage]>, queue: Receiver<Queued>) {
    let (reader, work) = (Reader { readers, images, queue, current: RefCell::default() }, &readers.work);
    let directory = make_private_dir(work)
        .and_then(|()| TempDir::with_prefix_in("", work).map_err(failed("write to", work)));
    let result = directory.map_err(|error| failure(&error)).and_then(|directory| {
        let result = reader.run(directory.path());
        detach(directory.path());
        result
    });
    reader.retire(false);
    let Err(status) = result else { return };
    tracing::info!(why = status.message(), "a backup's reader has ended");
    let failed = reader.current.take();
    // The others are not to blame for a request that has ended the reader.
    let for_others = match failed {
        Some(_) => Status::unavailable("its reader has ended during another request: try again"),
        None => status.clone(),
    };
    let answers = failed
        .map(|it| (it, status))
        .into_iter()
        .chain(reader.queue.try_iter().map(|it| (it, for_others.clone())));
    answers.for_each(|((request, _), status)| drop(request.send(Err(status))));
}
