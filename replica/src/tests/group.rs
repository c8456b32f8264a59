//! Members in one process, connected by calls.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use tempfile::TempDir;
use uuid::Uuid;

use super::store::{TestStore, entries};
use crate::{Contact, Lane, Replica, ReplicaError, State, Wire};

/// What a test waits for happens much sooner; this ends one that hangs.
const LIMIT: Duration = Duration::from_secs(60);

/// Who can be reached.
#[derive(Clone, Default)]
pub(super) struct Web(Arc<Mutex<BTreeMap<Uuid, Replica>>>);

impl Web {
    fn member(&self, id: Uuid, contact: &Contact) -> io::Result<Replica> {
        assert!(contact.address.starts_with("host"), "{contact:?}");
        self.0.lock().unwrap().get(&id).cloned().ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
    }
}

#[async_trait::async_trait]
impl Wire for Web {
    async fn send(&self, to: Uuid, contact: &Contact, _: Lane, message: Vec<u8>) -> io::Result<Vec<u8>> {
        self.member(to, contact)?.receive(&message).await
    }

    async fn send_copy(
        &self,
        to: Uuid,
        contact: &Contact,
        message: Vec<u8>,
        file: &Path,
    ) -> io::Result<Vec<u8>> {
        let received = tempfile::NamedTempFile::new_in(file.parent().unwrap().parent().unwrap())?;
        tokio::fs::copy(file, received.path()).await?;
        self.member(to, contact)?.receive_copy(&message, received.path()).await
    }
}

/// Members by the names of their directories.
pub(super) struct Group {
    folder: TempDir,
    web: Web,
    members: BTreeMap<&'static str, Replica>,
}

pub(super) fn contact(name: &str) -> Contact {
    Contact { node: name.to_owned(), address: format!("host-{name}:1"), key: String::new() }
}

impl Group {
    pub(super) fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), web: Web::default(), members: BTreeMap::new() }
    }

    /// A group of these members; the first one leads.
    pub(super) async fn of(names: &[&'static str]) -> Self {
        let mut group = Self::new();
        for name in names {
            group.start(name).await.unwrap();
        }
        group[names[0]].found(contact(names[0])).await.unwrap();
        for name in &names[1..] {
            group[names[0]].add(group[name].id(), contact(name), LIMIT).await.unwrap();
        }
        group
    }

    pub(super) fn directory(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) async fn start(&mut self, name: &'static str) -> Result<(), ReplicaError> {
        self.start_with_format(name, 1).await
    }

    pub(super) async fn start_with_format(
        &mut self,
        name: &'static str,
        format: u32,
    ) -> Result<(), ReplicaError> {
        let directory = self.directory(name);
        std::fs::create_dir_all(&directory).unwrap();
        let mut store = TestStore::open(&directory.join("store.db"));
        store.format = format;
        let member = Replica::open(&directory, Box::new(store), Arc::new(self.web.clone())).await?;
        self.web.0.lock().unwrap().insert(member.id(), member.clone());
        self.members.insert(name, member);
        Ok(())
    }

    pub(super) async fn stop(&mut self, name: &str) {
        let member = self.members.remove(name).unwrap();
        self.web.0.lock().unwrap().remove(&member.id());
        member.close().await;
    }

    /// Waits until one of the members leads.
    pub(super) async fn leader(&self) -> &'static str {
        let leads = self.members.iter().map(|(name, member)| {
            Box::pin(async move {
                until(member, |state| state.leads.is_some()).await;
                *name
            })
        });
        futures::future::select_all(leads).await.0
    }

    pub(super) async fn commit(&self, name: &str, entry: &str) {
        let term = until(&self[name], |state| state.leads.is_some()).await.leads.unwrap();
        self[name].commit(term, entry.into()).await.unwrap();
    }

    /// Waits until a member's store has these entries and no others.
    pub(super) async fn has(&self, name: &str, expected: &[&str]) {
        let has = async {
            while entries(&self.directory(name).join("store.db")) != expected {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let now = || entries(&self.directory(name).join("store.db"));
        tokio::time::timeout(LIMIT, has)
            .await
            .unwrap_or_else(|_| panic!("{name} has {:?}, not {expected:?}", now()));
    }

    /// The names of those that vote, as a member knows them.
    pub(super) fn voters(&self, name: &str) -> BTreeSet<String> {
        let members = self[name].state().members.into_values();
        members.filter(|member| member.votes).map(|member| member.contact.node).collect()
    }
}

impl std::ops::Index<&str> for Group {
    type Output = Replica;

    fn index(&self, name: &str) -> &Replica {
        &self.members[name]
    }
}

pub(super) async fn until(member: &Replica, when: impl Fn(&State) -> bool) -> State {
    let mut state = member.watch();
    let reached = tokio::time::timeout(LIMIT, state.wait_for(&when)).await;
    reached.unwrap_or_else(|_| panic!("still {:?}", member.state())).unwrap().clone()
}
