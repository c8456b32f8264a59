//! The copies that a node has, and the snapshot of its own files that other candidates copy. All functions block, except
//! [`HookCopies::listed`] and [`HookCopies::has_files`].

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use muster_core::{
    hooks::{Digest, HookOrigin, HookSet, SET_BYTES_MAX},
    names::NodeName,
};
use muster_host::{
    FileError, HookStore, JsonFormat, error_chain,
    hook_scan::{ScriptCopy, names_in},
    lock, make_private_dir, remove_dir, remove_file,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    CopyError,
    listing::Listing,
    snapshot::{Snapshot, Version},
    tree::WorkingTree,
};
use crate::hookset::SetInUse;

const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// Bytes of a file in one message.
const PIECE_BYTES_MAX: usize = 1024 * 1024;

/// The contents of `copies.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    id: Uuid,
    origins: Vec<HookOrigin>,
    versions: BTreeMap<Uuid, Digest>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// This node's ID as an origin; nil until it has had scripts to copy.
    id: Uuid,
    /// As the master has named them last. This node may be among them.
    pub(super) origins: Vec<HookOrigin>,
    /// The complete versions in the store, by origin. One may be older than its origin's newest.
    pub(super) held: BTreeMap<Uuid, Version>,
    /// This node's files as an origin.
    original: Option<Snapshot>,
    /// This node's data files, which replace the origins' in the working trees, and its guards that need an origin's.
    pub(super) own_data: Option<Snapshot>,
    /// Those guards, each with the origin that has the file.
    pub(super) borrowers: BTreeMap<String, NodeName>,
    /// By name. A tree outlives its origin while a run uses it.
    pub(super) trees: BTreeMap<String, WorkingTree>,
    /// The version that is arriving, and the pieces of its present file.
    incoming: Option<(Digest, Vec<u8>)>,
    /// The file that is being sent, so that it is read and checked once.
    outgoing: Option<(Digest, Vec<u8>)>,
}

impl State {
    /// Iterates over the origins other than this node, the most recent master first.
    pub(super) fn others(&self) -> impl Iterator<Item = &HookOrigin> {
        self.origins.iter().filter(|origin| origin.id != self.id)
    }

    /// Iterates over those whose files have arrived.
    pub(super) fn versions(&self) -> impl Iterator<Item = (&HookOrigin, &HookSet)> {
        self.others().filter_map(|origin| Some((origin, &self.held.get(&origin.id)?.set)))
    }

    fn version_of(&self, origin: Uuid) -> Option<&Version> {
        if origin == self.id {
            return self.original.as_ref().map(|original| &original.version);
        }
        self.held.get(&origin)
    }
}

/// The copies as a run finds them, with the locks that keep their scripts in place.
pub(crate) struct HeldCopies {
    pub(crate) scripts: Arc<Vec<ScriptCopy>>,
    pub(crate) trees: Vec<Arc<SetInUse>>,
}

#[derive(Debug)]
pub(crate) struct HookCopies {
    pub(super) hooks_dir: PathBuf,
    pub(super) store: HookStore,
    pub(super) kept_dir: PathBuf,
    pub(super) state: Mutex<State>,
    /// Apart from the state, so that a run without copies never waits for a transfer.
    pub(super) listed: Mutex<Arc<Vec<ScriptCopy>>>,
    pub(super) has_files: AtomicBool,
}

/// Returns the name of an origin's working tree. Two origins can have one host name.
pub(super) fn tree_name(origin: &HookOrigin) -> String {
    format!("{:.64}-{}", origin.name.as_str(), origin.id.simple())
}

impl HookCopies {
    /// Opens the copies below the node daemon's directory. Both paths are absolute.
    ///
    /// # Errors
    /// When the record of the copies cannot be read, or is of a newer release.
    pub(crate) fn open(hooks_dir: &Path, node_dir: &Path) -> Result<Self, CopyError> {
        let copies = HookCopies {
            hooks_dir: hooks_dir.to_owned(),
            store: HookStore::new(node_dir.join("hook-copies")),
            kept_dir: node_dir.join("hook-copies-kept"),
            state: Mutex::default(),
            listed: Mutex::default(),
            has_files: AtomicBool::new(false),
        };
        let saved = match FORMAT.read::<Saved>(&copies.saved_path()) {
            Ok(saved) => saved.unwrap_or_default(),
            Err(error) if error.is_damage() => {
                tracing::warn!(error = error_chain(&error), "discarding the record of the hook copies");
                Saved::default()
            }
            Err(error) => return Err(error.into()),
        };
        let mut state = State { id: saved.id, origins: saved.origins, ..State::default() };
        for (origin, digest) in saved.versions {
            if let Ok(set) = copies.store.list(&digest)
                && copies.store.lacking(&set).is_empty()
            {
                state.held.insert(origin, Version { digest, set });
            }
        }
        let trees_dir = copies.trees_dir();
        for name in names_in(&trees_dir)? {
            if let Some(name) = name.to_str()
                && trees_dir.join(name).is_dir()
            {
                state.trees.insert(name.to_owned(), WorkingTree::open(&trees_dir, name, &copies.kept_dir));
            }
        }
        copies.refresh(&mut state);
        copies.prune(&state);
        *lock(&copies.state) = state;
        Ok(copies)
    }

    fn saved_path(&self) -> PathBuf {
        self.store.dir().join("copies.json")
    }

    pub(super) fn trees_dir(&self) -> PathBuf {
        self.store.dir().join("trees")
    }

    /// Returns the copies in the order of their precedence. Their working trees may lag behind this host's data files.
    pub(crate) fn listed(&self) -> Arc<Vec<ScriptCopy>> {
        Arc::clone(&lock(&self.listed))
    }

    /// Tells whether this node has anything that only a master candidate may keep.
    pub(crate) fn has_files(&self) -> bool {
        self.has_files.load(Ordering::Relaxed)
    }

    /// Brings the working trees up to date for a run, and locks them.
    pub(crate) fn hold(&self) -> HeldCopies {
        let mut state = lock(&self.state);
        let scripts = self.refresh(&mut state);
        let mut trees = Vec::new();
        for tree in BTreeSet::from_iter(scripts.iter().map(|script| &script.tree)) {
            // A copy that has not arrived has no tree.
            if let Ok(Some(tree)) = SetInUse::hold(tree) {
                trees.push(Arc::new(tree));
            }
        }
        HeldCopies { scripts, trees }
    }

    /// Takes a snapshot of this host's scripts and data files. Returns it with the omitted files.
    ///
    /// # Errors
    /// When a hook directory cannot be read, or the disk fails.
    pub(crate) fn read_origin(&self, name: NodeName) -> Result<(HookOrigin, Vec<String>), CopyError> {
        let mut listing = Listing::of_origin(&self.hooks_dir)?;
        let mut state = lock(&self.state);
        if listing.scripts.is_empty() && state.others().any(|origin| !origin.scripts.is_empty()) {
            listing = Listing::of_data(&self.hooks_dir)?;
        }
        let (mut snapshot, mut digest, mut omitted) = (None, HookOrigin::NO_FILES, Vec::new());
        if !listing.scripts.is_empty() || !listing.data.is_empty() {
            self.draw_id(&mut state)?;
            let taken = Snapshot::take(&self.hooks_dir, &listing, state.original.as_ref(), &self.store)?;
            digest = taken.version.digest;
            omitted.clone_from(&taken.omitted.0);
            snapshot = Some(taken);
        }
        let before = std::mem::replace(&mut state.original, snapshot);
        if digest_of_snapshot(before.as_ref()) != digest_of_snapshot(state.original.as_ref()) {
            self.prune(&state);
        }
        Ok((HookOrigin { id: state.id, name, digest, scripts: listing.scripts }, omitted))
    }

    fn draw_id(&self, state: &mut State) -> Result<(), FileError> {
        if !state.id.is_nil() {
            return Ok(());
        }
        state.id = Uuid::new_v4();
        let saved = self.save(state);
        if saved.is_err() {
            // After a restart, the copies under this ID would belong to nobody.
            state.id = Uuid::nil();
        }
        saved
    }

    /// Takes the master's record, and deletes all other copies. Returns this node's ID and its version of each origin.
    ///
    /// # Errors
    /// When the record cannot be saved. It is in effect all the same.
    pub(crate) fn set_origins(
        &self,
        origins: Vec<HookOrigin>,
    ) -> Result<(Uuid, BTreeMap<Uuid, Digest>), CopyError> {
        let mut state = lock(&self.state);
        let ids: BTreeSet<Uuid> = origins.iter().map(|origin| origin.id).collect();
        state.origins = origins;
        // The master sends a damaged version again.
        state.held.retain(|id, version| ids.contains(id) && self.store.lacking(&version.set).is_empty());
        if !ids.contains(&state.id) {
            state.original = None;
        }
        if ids.is_empty() {
            state.incoming = None;
            state.outgoing = None;
        }
        self.settle(&mut state)?;
        let versions = ids.iter().filter_map(|id| Some((*id, state.version_of(*id)?.digest))).collect();
        Ok((state.id, versions))
    }

    /// Returns the list of this node's version of an origin.
    ///
    /// # Errors
    /// When it has none.
    pub(crate) fn get(&self, origin: Uuid) -> Result<HookSet, CopyError> {
        let set = lock(&self.state).version_of(origin).map(|version| version.set.clone());
        set.ok_or(CopyError::Unexpected("this node has no copy of that origin"))
    }

    /// Makes a version the copy of an origin. Returns the files that must arrive first; none if it is done.
    ///
    /// # Errors
    /// When the master has not named the origin, or the disk fails.
    pub(crate) fn put(&self, origin: Uuid, set: HookSet) -> Result<Vec<Digest>, CopyError> {
        let mut state = lock(&self.state);
        if state.others().all(|known| known.id != origin) {
            return Err(CopyError::Unexpected("this node does not know that origin"));
        }
        let digest = self.store.insert_list(&set)?;
        let lacking = self.store.lacking(&set);
        if !lacking.is_empty() {
            state.incoming = Some((digest, Vec::new()));
            return Ok(lacking);
        }
        self.store.sync(&set)?;
        state.incoming = None;
        state.held.insert(origin, Version { digest, set });
        self.settle(&mut state)?;
        Ok(Vec::new())
    }

    /// Returns a piece of a file, and whether it is the last one.
    ///
    /// # Errors
    /// When the file is missing or damaged.
    pub(crate) fn get_piece(&self, digest: Digest, offset: usize) -> Result<(Vec<u8>, bool), CopyError> {
        let mut state = lock(&self.state);
        let read = match state.outgoing.take() {
            Some((known, bytes)) if known == digest => Ok(bytes),
            Some(_) | None => self.store.read(&digest),
        };
        if read.is_err() {
            // The next snapshot then stores all files again.
            state.original = None;
        }
        let bytes = read?;
        let rest = bytes.get(offset..).unwrap_or_default();
        let is_last = rest.len() <= PIECE_BYTES_MAX;
        let piece = rest[..rest.len().min(PIECE_BYTES_MAX)].to_vec();
        if !is_last {
            state.outgoing = Some((digest, bytes));
        }
        Ok((piece, is_last))
    }

    /// Takes a piece of a file that [`HookCopies::put`] has asked for.
    ///
    /// # Errors
    /// When it is out of order, the file has another digest, or the disk fails.
    pub(crate) fn put_piece(
        &self,
        digest: &Digest,
        offset: usize,
        piece: &[u8],
        is_last: bool,
    ) -> Result<(), CopyError> {
        let mut state = lock(&self.state);
        let Some((_, bytes)) = &mut state.incoming else {
            return Err(CopyError::Unexpected("this node has not asked for a file"));
        };
        let fits = u64::try_from(offset.saturating_add(piece.len())).is_ok_and(|size| size <= SET_BYTES_MAX);
        if offset > bytes.len() || !fits {
            return Err(CopyError::Unexpected("a piece of a file is out of order, or the file is too large"));
        }
        bytes.truncate(offset);
        bytes.extend_from_slice(piece);
        if is_last {
            self.store.put(digest, &std::mem::take(bytes))?;
        }
        Ok(())
    }

    /// Deletes all copies and this node's ID: it has left its cluster.
    ///
    /// # Errors
    /// When something stays.
    pub(crate) fn clear(&self) -> Result<(), FileError> {
        let mut state = lock(&self.state);
        state.trees.values().try_for_each(WorkingTree::remove)?;
        *state = State::default();
        self.refresh(&mut state);
        remove_dir(self.store.dir())
    }

    /// Puts a change of the state into effect, and then onto the disk.
    fn settle(&self, state: &mut State) -> Result<(), FileError> {
        self.refresh(state);
        let saved = self.save(state);
        self.prune(state);
        saved
    }

    fn save(&self, state: &State) -> Result<(), FileError> {
        if state.id.is_nil() && state.origins.is_empty() {
            return remove_file(&self.saved_path());
        }
        let versions = state.held.iter().map(|(id, version)| (*id, version.digest)).collect();
        make_private_dir(self.store.dir())?;
        FORMAT.write(&self.saved_path(), &Saved { id: state.id, origins: state.origins.clone(), versions })
    }

    /// Removes the contents that no version has.
    pub(super) fn prune(&self, state: &State) {
        let mut lists: BTreeSet<Digest> = state.held.values().map(|version| version.digest).collect();
        lists.extend(digest_of_snapshot(state.original.as_ref()));
        lists.extend(digest_of_snapshot(state.own_data.as_ref()));
        lists.extend(state.incoming.as_ref().map(|(digest, _)| *digest));
        if let Err(error) = self.store.keep_only(&lists) {
            tracing::warn!(error = error_chain(&error), "cannot remove the files of old hook copies");
        }
    }
}

fn digest_of_snapshot(snapshot: Option<&Snapshot>) -> Option<Digest> {
    snapshot.map(|snapshot| snapshot.version.digest)
}
