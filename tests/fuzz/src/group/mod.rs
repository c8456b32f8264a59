//! What master candidates say to each other, given to a real member with a real log and store: a byte that says whether it follows or
//! leads, then the leader's messages or the follower's answers, with [`SEPARATOR`] between them.
//!
//! Candidates trust each other, and the Raft library panics when one contradicts what is committed. That is allowed here. But the member
//! must then report that it has failed, so that its daemon ends; no other code may panic, and nothing may hang.

mod seeds;

use std::{
    collections::VecDeque,
    io, panic,
    path::Path,
    sync::{Arc, Mutex, Once},
    time::Duration,
};

use muster_host::lock;
use muster_master::store::{Records, SqliteStore, StoreMachine};
use muster_replica::{Contact, Lane, Replica, Wire};
use tempfile::TempDir;
use tokio::time::timeout;
use uuid::Uuid;

pub(crate) use self::seeds::seeds;
use crate::{ANSWER_LIMIT, run};

const FOLLOWS: u8 = b'F';
const LEADS: u8 = b'L';
const SEPARATOR: &[u8] = b"\n--\n";
/// Stands before a message that comes with a copy of the store.
const COPY: u8 = b'C';
/// Stands for the member's own id, which is random.
const OWN: Uuid = Uuid::from_bytes(*b"(this member   )");
const OTHER: Uuid = Uuid::from_bytes(*b"(another member)");
/// A leader would ask for ever, and a member that is told to take over would wait for the entries that it lacks.
const PATIENCE: Duration = Duration::from_millis(20);

pub(crate) fn read(data: &[u8]) {
    let [role @ (FOLLOWS | LEADS), data @ ..] = data else { return };
    allow_library_panics();
    run(async {
        let answers = Arc::new(Answers::default());
        let (dir, member) = member(answers.clone()).await;
        let data = rename(data, OWN, member.id());
        let messages = split(&data, SEPARATOR).into_iter().map(<[u8]>::to_vec);
        if *role == LEADS {
            lock(&answers.0).extend(messages);
            member.found(contact("node1")).await.expect("nobody else has spoken yet");
            timeout(PATIENCE, member.add(OTHER, contact("node2"), ANSWER_LIMIT)).await.ok();
        } else {
            for (number, message) in messages.enumerate() {
                let file = dir.path().join(format!("received-{number}.db"));
                timeout(PATIENCE, deliver(&member, &file, &message)).await.ok();
            }
        }
        if !answers_still(&member).await {
            let mut states = member.watch();
            let told = states.wait_for(|state| state.failed.is_some() && state.leads.is_none()).await.is_ok();
            assert!(told, "the member has ended without a word");
        }
        member.close().await;
    });
}

/// Whether it refuses a commit for a term that never was, as a member does that runs.
async fn answers_still(member: &Replica) -> bool {
    member.confirm(u64::MAX).await == Err(muster_replica::CommitError::NotLeader)
}

async fn deliver(member: &Replica, file: &Path, message: &[u8]) -> io::Result<Vec<u8>> {
    let [COPY, message @ ..] = message else { return member.receive(message).await };
    drop(SqliteStore::create(file, &Records::new()).expect("the directory can be written"));
    member.receive_copy(message, file).await
}

fn allow_library_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !panic.location().is_some_and(|place| place.file().contains("/openraft-")) {
                usual(panic);
            }
        }));
    });
}

/// A new member. Its files are in memory, where a flush costs nothing.
async fn member(wire: Arc<dyn Wire>) -> (TempDir, Replica) {
    let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("there is room");
    let store = StoreMachine::open(&dir.path().join("cluster.db"), Default::default()).expect("it is new");
    let member = Replica::open(dir.path(), Box::new(store), wire).await.expect("it is new");
    (dir, member)
}

fn contact(node: &str) -> Contact {
    Contact { node: node.to_owned(), ..Contact::default() }
}

fn split<'a>(mut data: &'a [u8], separator: &[u8]) -> Vec<&'a [u8]> {
    let mut parts = Vec::new();
    while let Some(at) = data.windows(separator.len()).position(|window| window == separator) {
        parts.push(&data[..at]);
        data = &data[at + separator.len()..];
    }
    parts.push(data);
    parts
}

fn rename(data: &[u8], from: Uuid, to: Uuid) -> Vec<u8> {
    split(data, from.as_bytes()).join(&to.as_bytes()[..])
}

/// A member that gives these answers, whatever it is asked, and is gone after the last one.
#[derive(Default)]
struct Answers(Mutex<VecDeque<Vec<u8>>>);

#[tonic::async_trait]
impl Wire for Answers {
    async fn send(&self, _: Uuid, _: &Contact, _: Lane, _: Vec<u8>) -> io::Result<Vec<u8>> {
        lock(&self.0).pop_front().ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
    }

    async fn send_copy(
        &self,
        to: Uuid,
        contact: &Contact,
        message: Vec<u8>,
        _: &Path,
    ) -> io::Result<Vec<u8>> {
        self.send(to, contact, Lane::Copies, message).await
    }
}
