//! Serves replicas to the nodes that mirror disks to them. Each replica has a QEMU storage daemon, which outlives this
//! daemon and is found again after a restart, and which admits one peer, identified by the name in its certificate.

mod argv;

pub(crate) mod io_probe;
mod launch;
mod offers;
mod saturation;
mod standby;
mod write_errors;

use std::{
    collections::BTreeMap,
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use muster_core::{calls::MirrorStatus, recovery::Guard};
use muster_host::{
    FileError, FormatError, JsonFormat, error_chain, failed, lock, read_text, remove_dir, remove_file,
    tasks::{self, Task},
};
use muster_proto::transport::Fingerprint;
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};
use uuid::Uuid;

use self::launch::Backing;
use crate::{
    guest_users::{GuestUserError, GuestUsers},
    qmp::{Qmp, command},
    storage::{DiskStores, StorageError, file_uuid, names},
    system::{process, program_log},
};

const RECORD_FORMAT: JsonFormat = JsonFormat { version: 1 };
/// How long it may take to end once it was told to; then it is killed, and awaited once more.
const QUIT_LIMIT: Duration = Duration::from_secs(3);
/// Between two looks.
const AGAIN: Duration = Duration::from_millis(5);
/// What a storage daemon says.
const LOG: &str = "log";
/// How often these are looked at.
const CUT_PERIOD: Duration = Duration::from_secs(10);
/// Bytes in a MiB.
const MIB: u64 = 1024 * 1024;

/// An error serving a replica.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServingError {
    /// The copy's file can't be used.
    #[error("cannot serve replica {copy}")]
    Disk {
        copy: Uuid,
        #[source]
        source: StorageError,
    },
    /// The copy's file has another size than its disk.
    #[error("replica {copy} has {bytes} bytes, but its disk has {size_mib} MiB")]
    Size { copy: Uuid, bytes: u64, size_mib: u64 },
    /// A file of its own could not be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// A record can't be read, or is of a newer release.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The storage daemon's user can't have what it needs.
    #[error(transparent)]
    User(#[from] GuestUserError),
    /// The storage daemon does not serve.
    #[error("cannot serve replica {copy}: {words}")]
    Start { copy: Uuid, words: String },
    /// The storage daemon outlives being killed.
    #[error("cannot kill the storage daemon of replica {0}")]
    SurvivedKill(Uuid),
}

/// To whom a copy is served, and where.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    peer: String,
    listen: IpAddr,
    port: u16,
    /// By which certificates: they are read once, and a peer knows the newest only. Release 5759b74 did not record it.
    #[serde(default)]
    certificates: String,
    /// It was served until this daemon ended that for a guest of this node: nothing is missing since.
    handed_over: bool,
    /// The run from which on its failed writes are logged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    logged_since: Option<Guard>,
    /// It was ended for a recovery, and no write had failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    revoked: bool,
    /// It serves a placeholder, and has never had the volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    standby: bool,
}

impl Record {
    /// Whether its server can be used instead of a new one.
    fn suits(&self, new: &Record) -> bool {
        (&self.peer, self.listen, &self.certificates, self.handed_over)
            == (&new.peer, new.listen, &new.certificates, false)
            && (new.logged_since.is_none()
                || (self.logged_since.is_some() && self.logged_since <= new.logged_since))
    }
}

/// The files of what serves a copy.
struct Files {
    folder: PathBuf,
    record: PathBuf,
    pid: PathBuf,
    log: PathBuf,
    control: PathBuf,
    /// The log of failed writes.
    events: PathBuf,
}

/// All replicas that this node serves. Calls block.
pub(crate) struct Serving {
    state: PathBuf,
    run: PathBuf,
    /// The link to the data certificate's directory.
    certificates: PathBuf,
    disks: DiskStores,
    users: GuestUsers,
    runtime: Handle,
    /// One change of a copy at a time.
    turn: Mutex<()>,
}

impl Serving {
    /// Copies are served below a directory for state, with sockets in another. Must be called within a runtime.
    ///
    /// # Errors
    /// When the directory can't be made, or a record can't be read or is of a newer release.
    pub(crate) fn open(
        state: PathBuf,
        run: PathBuf,
        certificates: PathBuf,
        disks: DiskStores,
        users: GuestUsers,
    ) -> Result<Self, ServingError> {
        for folder in [&state, &state.with_file_name(offers::LINEAGES)] {
            fs::create_dir_all(folder).map_err(failed("create", folder))?;
        }
        let runtime = Handle::current();
        Task::optional("replica-logs").spawn(cut_logs(state.clone()));
        let serving = Serving { state, run, certificates, disks, users, runtime, turn: Mutex::default() };
        for copy in serving.copies()? {
            read(&serving.files(copy).record)?;
        }
        Ok(serving)
    }

    fn files(&self, copy: Uuid) -> Files {
        let folder = self.state.join(copy.to_string());
        Files {
            record: folder.join("serving.json"),
            pid: folder.join("pid"),
            log: folder.join(LOG),
            control: self.run.join(format!("{copy}.s")),
            events: self.run.join(format!("{copy}.e")),
            folder,
        }
    }

    /// Serves copies, with their sizes in MiB, to a peer; gives their ports. One that is served to it is left alone,
    /// unless idle connections keep the peer out. On failure some may be served.
    pub(crate) fn serve(
        &self,
        copies: &[(Uuid, u64)],
        write_back: &[Uuid],
        peer: &str,
        listen: IpAddr,
        guard: Option<Guard>,
    ) -> Result<BTreeMap<Uuid, u16>, ServingError> {
        let _turn = lock(&self.turn);
        let mut ports = BTreeMap::new();
        for (copy, size_mib) in copies {
            ports.insert(
                *copy,
                self.serve_one(*copy, *size_mib, write_back.contains(copy), peer, listen, guard)?,
            );
        }
        Ok(ports)
    }

    fn serve_one(
        &self,
        copy: Uuid,
        size_mib: u64,
        write_back: bool,
        peer: &str,
        listen: IpAddr,
        guard: Option<Guard>,
    ) -> Result<u16, ServingError> {
        let disk = |source| ServingError::Disk { copy, source };
        let volume = self.disks.of(copy).map_err(disk)?;
        let (bytes, (address, whole)) = (volume.size().map_err(disk)?, volume.attach(None).map_err(disk)?);
        if bytes != size_mib * MIB {
            return Err(ServingError::Size { copy, bytes, size_mib });
        }
        let files = self.files(copy);
        let (backing, wanted) = (
            Backing { disk: Some((&address, whole)), bytes, write_back },
            self.record_for(peer, listen, guard)?,
        );
        // One that hangs would make the peer's guest hang, and one that is being handed over ends.
        if let Some(known) =
            read(&files.record)?.filter(|known| known.suits(&wanted) && !has_failed_write(known, &files))
        {
            if known.standby {
                match self.activate(copy, &files, backing, &known) {
                    Ok(()) => return Ok(known.port),
                    Err(error) => {
                        tracing::warn!(%copy, error = error_chain(&error), "replacing a server on standby")
                    }
                }
            } else if self.lives(&files)
                && self.runtime.block_on(saturation::is_usable(&files.control, (listen, known.port).into()))
            {
                self.runtime.block_on(enable_discard(copy, &files));
                return Ok(known.port);
            }
        }
        self.start(copy, &files, backing, wanted)
    }

    /// Returns the record of a new server, without its port.
    fn record_for(&self, peer: &str, listen: IpAddr, guard: Option<Guard>) -> Result<Record, ServingError> {
        Ok(Record {
            peer: peer.to_owned(),
            listen,
            port: 0,
            certificates: self.certificates()?,
            handed_over: false,
            logged_since: guard,
            revoked: false,
            standby: false,
        })
    }

    /// The fingerprint of this node's data certificate and of the CAs by which others are known.
    fn certificates(&self) -> Result<String, ServingError> {
        let mut text = String::new();
        for name in ["server-cert.pem", "ca-cert.pem"] {
            text += &read_text(&self.certificates.join(name))?;
        }
        Ok(Fingerprint::of(text.as_bytes()).to_string())
    }

    /// Ends serving copies; one that is not served is fine.
    pub(crate) fn release(&self, copies: &[Uuid]) -> Result<(), ServingError> {
        let _turn = lock(&self.turn);
        copies.iter().try_for_each(|copy| self.end(*copy, &self.files(*copy)))
    }

    /// Stops serving a volume that something else is about to write or remove.
    pub(crate) fn discard(&self, volume: Uuid) -> Result<(), ServingError> {
        self.release(&[volume])?;
        self.end_lineage(volume)
    }

    pub(crate) fn is_served(&self, volume: Uuid) -> bool {
        let files = self.files(volume);
        files.record.exists() && process::find(&files.pid).is_some() && !standby::is_standby(&files)
    }

    /// Ends serving copies, as their peer's guest is to run here: as [`Serving::release`], but that they had all of its writes
    /// until now is remembered, in case the guest can't be started and somebody asks again.
    pub(crate) fn hand_over(&self, copies: &[Uuid]) -> Result<(), ServingError> {
        let _turn = lock(&self.turn);
        for copy in copies {
            let files = self.files(*copy);
            self.end_lineage(*copy)?;
            let served = read(&files.record)?.filter(|known| self.is_complete(known, &files));
            let Some(known) = served else {
                self.end(*copy, &files)?;
                continue;
            };
            // Before it ends: whatever breaks off in between, the next attempt finds it.
            write(&files.record, &Record { handed_over: true, ..known })?;
            self.end_process(*copy, &files)?;
            for path in [&files.control, &files.pid, &files.log, &files.events] {
                remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Whether the peer could write to a replica all along.
    fn is_complete(&self, known: &Record, files: &Files) -> bool {
        known.handed_over || (!known.standby && self.lives(files) && !has_failed_write(known, files))
    }

    fn lives(&self, files: &Files) -> bool {
        process::find(&files.pid).is_some() && self.runtime.block_on(Qmp::connect(&files.control)).is_ok()
    }

    fn end(&self, copy: Uuid, files: &Files) -> Result<(), ServingError> {
        if !files.folder.exists() {
            return Ok(());
        }
        self.end_process(copy, files)?;
        remove_file(&files.control)?;
        remove_file(&files.events)?;
        Ok(remove_dir(&files.folder)?)
    }

    fn end_process(&self, copy: Uuid, files: &Files) -> Result<(), ServingError> {
        let gone = async {
            while process::find(&files.pid).is_some() {
                sleep(AGAIN).await;
            }
        };
        self.runtime.block_on(async {
            let quit = async {
                if let Ok(client) = Qmp::connect(&files.control).await {
                    let _ends_before_it_answers = client.run(command::quit()).await;
                }
                gone.await;
            };
            if process::find(&files.pid).is_none() || timeout(QUIT_LIMIT, quit).await.is_ok() {
                return Ok(());
            }
            tracing::warn!(%copy, "the storage daemon of a replica did not quit on request; killing it");
            process::kill(&files.pid).map_err(failed("kill the process of", &files.pid))?;
            let killed = async {
                while process::find(&files.pid).is_some() {
                    sleep(AGAIN).await;
                }
            };
            timeout(QUIT_LIMIT, killed).await.map_err(|_| ServingError::SurvivedKill(copy))
        })
    }

    /// Which of these copies are served to a peer by what was started for it, or were until they were handed over, as ready,
    /// and all others as broken: what the peer's guest wrote since something else served them, or nothing, is not there. One
    /// that hangs may have been cut off.
    pub(crate) fn serves(
        &self,
        copies: &[Uuid],
        peer: &str,
    ) -> Result<BTreeMap<Uuid, MirrorStatus>, ServingError> {
        let _turn = lock(&self.turn);
        let status = |copy: &Uuid| {
            let files = self.files(*copy);
            let is_served = read(&files.record)?
                .is_some_and(|known| known.peer == peer && self.is_complete(&known, &files));
            Ok((*copy, if is_served { MirrorStatus::Ready } else { MirrorStatus::Broken }))
        };
        copies.iter().map(status).collect()
    }

    /// The copies that are served, by uuid.
    ///
    /// # Errors
    /// When the directory can't be read.
    pub(crate) fn served(&self) -> Result<Vec<Uuid>, ServingError> {
        let copies = self.copies()?.into_iter();
        Ok(copies.filter(|copy| self.is_served(*copy)).collect())
    }

    /// Lists the copies that have a directory here.
    fn copies(&self) -> Result<Vec<Uuid>, ServingError> {
        let names = names(&self.state).map_err(failed("list", &self.state))?;
        Ok(names.iter().filter_map(|name| file_uuid(name)).collect())
    }
}

/// Whether a guarded replica's log shows a failed write, or does not work yet.
fn has_failed_write(known: &Record, files: &Files) -> bool {
    known.logged_since.is_some() && !write_errors::is_clean(&files.events)
}

/// Lets a storage daemon that a release before 0.2.0 started punch holes. It may have a mirror, so it is not replaced.
async fn enable_discard(copy: Uuid, files: &Files) {
    let node = argv::raw_node();
    if process::arguments(&files.pid).is_none_or(|arguments| arguments.contains(&node.to_string())) {
        return;
    }
    let reopened = async {
        let client = Qmp::connect(&files.control).await?;
        client.run(command::blockdev_reopen(&[node])).await
    };
    if let Err(error) = reopened.await {
        tracing::warn!(%copy, %error, "cannot enable discard on a replica; a resync may allocate all of it");
    }
}

/// Keeps small what storage daemons say, whoever started them.
async fn cut_logs(state: PathBuf) {
    loop {
        tasks::pass();
        sleep(CUT_PERIOD).await;
        for name in names(&state).unwrap_or_default() {
            if let Err(error) = program_log::cut(&state.join(&name).join(LOG)) {
                tracing::warn!(copy = name, %error, "could not truncate the log of a replica's storage daemon");
            }
        }
    }
}

/// Reads a record. A damaged one is logged and proves nothing, so its copy counts as broken and is served anew.
fn read(path: &Path) -> Result<Option<Record>, ServingError> {
    match RECORD_FORMAT.read(path) {
        Err(error) if error.is_damage() => {
            tracing::warn!(error = error_chain(&error), "treating the replica as broken");
            Ok(None)
        }
        read => Ok(read?),
    }
}

fn write(path: &Path, record: &Record) -> Result<(), ServingError> {
    Ok(RECORD_FORMAT.write(path, record)?)
}
