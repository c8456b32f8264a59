//! Reads the files of a listing into the store, as one version. A file that has not changed costs one `stat`. All functions
//! block.

use std::{
    collections::BTreeMap,
    fs::{self, File, Metadata},
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::Path,
};

use muster_core::hooks::{Digest, HookSet, SET_BYTES_MAX, SET_ENTRIES_MAX, SetEntry, check_set_path};
use muster_host::{HookStore, HookStoreError, MODE_PRIVATE, set_digest, wall_clock_ms};

use super::{
    CopyError,
    facts::{FACTS_PATH, OriginFacts},
    listing::{Listing, Omitted},
};

/// The prefix of a data file's path in a version, so that a version is a valid hook set.
pub(super) const DATA_PREFIX: &str = "lib/";
/// The empty file that stands for a directory without others.
pub(super) const MARKER: &str = ".keep";
const MODE_PROGRAM: u32 = 0o700;
const ANY_EXECUTE: u32 = 0o111;
/// File times are coarse, so a file that was changed within this time may change again without a new time.
const SETTLE_S: u64 = 2;

/// A list of files with its digest.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) digest: Digest,
    pub(super) set: HookSet,
}

/// A version of this host's own files.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) version: Version,
    pub(super) omitted: Omitted,
    /// By the paths in the version.
    stamps: BTreeMap<String, Stamp>,
}

/// The metadata that changes whenever a file's content or mode does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    size: u64,
    changed_s: i64,
    changed_ns: i64,
    is_executable: bool,
}

impl Stamp {
    fn of(found: &Metadata) -> Self {
        Stamp {
            inode: found.ino(),
            size: found.len(),
            changed_s: found.ctime(),
            changed_ns: found.ctime_nsec(),
            is_executable: found.mode() & ANY_EXECUTE != 0,
        }
    }
}

enum Content {
    /// As in the last snapshot.
    Known(SetEntry),
    New(Vec<u8>),
}

/// A snapshot that is being taken.
struct Builder<'a> {
    root: &'a Path,
    store: &'a HookStore,
    before: Option<&'a Snapshot>,
    began_s: i64,
    entries: Vec<(String, SetEntry)>,
    bytes: u64,
    stamps: BTreeMap<String, Stamp>,
    omitted: Omitted,
}

impl Snapshot {
    /// Stores the scripts, and then as many data files as fit. The files of `before` must still be in the store.
    ///
    /// # Errors
    /// When the store fails. A file that cannot be read is only omitted.
    pub(super) fn take(
        root: &Path,
        listing: &Listing,
        before: Option<&Snapshot>,
        store: &HookStore,
    ) -> Result<Snapshot, CopyError> {
        let mut builder = Builder {
            root,
            store,
            before,
            began_s: i64::try_from(wall_clock_ms() / 1000).unwrap_or(i64::MAX),
            entries: Vec::new(),
            bytes: 0,
            stamps: BTreeMap::new(),
            omitted: listing.omitted.clone(),
        };
        for script in &listing.scripts {
            builder.add_file(script, script.clone())?;
        }
        if !listing.scripts.is_empty() {
            builder.add_facts(listing)?;
        }
        for (_, path) in &listing.data {
            builder.add_file(path, format!("{DATA_PREFIX}{path}"))?;
        }
        for directory in &listing.empty_directories {
            let key = format!("{DATA_PREFIX}{directory}/{MARKER}");
            if builder.has_room(0) && check_set_path(&key).is_ok() {
                let entry = builder.store_content(&[], MODE_PRIVATE)?;
                builder.push(key, entry);
            }
        }
        let set = HookSet::try_from(builder.entries)?;
        let digest = set_digest(&set);
        if before.is_none_or(|before| before.version.digest != digest) {
            store.insert_list(&set)?;
        }
        Ok(Snapshot { version: Version { digest, set }, omitted: builder.omitted, stamps: builder.stamps })
    }
}

impl Builder<'_> {
    /// Tells whether another file fits. One entry stays free for the facts.
    fn has_room(&self, bytes: u64) -> bool {
        self.entries.len() + 1 < SET_ENTRIES_MAX && self.bytes.saturating_add(bytes) <= SET_BYTES_MAX
    }

    fn push(&mut self, key: String, entry: SetEntry) {
        if let SetEntry::File { size, .. } = &entry {
            self.bytes += size;
        }
        self.entries.push((key, entry));
    }

    fn store_content(&self, bytes: &[u8], mode: u32) -> Result<SetEntry, HookStoreError> {
        let size = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        Ok(SetEntry::File { digest: self.store.insert(bytes)?, mode, size })
    }

    fn entry_before(&self, key: &str) -> Option<&SetEntry> {
        self.before?.version.set.get(key)
    }

    /// Adds the file at `path` below the root, as `key` of the version.
    fn add_file(&mut self, path: &str, key: String) -> Result<(), HookStoreError> {
        let (stamp, content) = match self.read(path, &key) {
            Ok(read) => read,
            // It was removed meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => {
                self.omitted.add(path, error);
                return Ok(());
            }
        };
        let mode = if stamp.is_executable { MODE_PROGRAM } else { MODE_PRIVATE };
        let entry = match content {
            Content::Known(entry) => entry,
            Content::New(bytes) => self.store_content(&bytes, mode)?,
        };
        if self.began_s.abs_diff(stamp.changed_s) > SETTLE_S {
            self.stamps.insert(key.clone(), stamp);
        }
        self.push(key, entry);
        Ok(())
    }

    fn read(&self, path: &str, key: &str) -> io::Result<(Stamp, Content)> {
        if check_set_path(key).is_err() {
            return Err(io::Error::other("its path is too long, or has control characters"));
        }
        let place = self.root.join(path);
        let stamp = Stamp::of(&fs::metadata(&place)?);
        if !self.has_room(stamp.size) {
            return Err(io::Error::other(format!("a copy has at most {SET_ENTRIES_MAX} files and 64 MiB")));
        }
        if self.before.is_some_and(|before| before.stamps.get(key) == Some(&stamp))
            && let Some(entry) = self.entry_before(key)
        {
            return Ok((stamp, Content::Known(entry.clone())));
        }
        let mut bytes = Vec::new();
        // It may have grown since.
        File::open(&place)?.take(SET_BYTES_MAX - self.bytes).read_to_end(&mut bytes)?;
        Ok((stamp, Content::New(bytes)))
    }

    /// Adds the facts about the scripts, which are all the entries so far. They are collected again when a script changes.
    fn add_facts(&mut self, listing: &Listing) -> Result<(), HookStoreError> {
        let is_same = self.entries.iter().all(|(key, entry)| self.entry_before(key) == Some(entry));
        let entry = match self.entry_before(FACTS_PATH) {
            Some(entry) if is_same => entry.clone(),
            Some(_) | None => {
                let facts = OriginFacts::collect(self.root, &listing.scripts);
                let text = serde_json::to_vec(&facts).expect("the facts are plain data");
                self.store_content(&text, MODE_PRIVATE)?
            }
        };
        self.push(FACTS_PATH.to_owned(), entry);
        Ok(())
    }
}
