//! Deduplicated storage of file contents. The rehearsal's processes identify a content by its digest, callers by a number.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use muster_core::rehearse::{Change, Content, Entry, Run};
use muster_host::hex_of;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// How much of a file is read at a time.
const READ_BYTES: usize = 64 * 1024;

/// Longer files are told apart by their place on the disk.
const DIGESTED_BYTES_MAX: u64 = 256 << 20;

/// The SHA-256 digest of a content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Digest([u8; 32]);

impl Digest {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Digest(Sha256::digest(bytes).into())
    }

    fn of_file(mut file: impl Read) -> io::Result<Self> {
        let (mut digest, mut buffer) = (Sha256::new(), vec![0; READ_BYTES]);
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(Digest(digest.finalize().into())),
                count => digest.update(&buffer[..count]),
            }
        }
    }
}

/// The numbering of contents. Those of one run count from 0 and are translated when it is over.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ContentNumbers {
    digests: Vec<Digest>,
    #[serde(skip)]
    numbers: BTreeMap<Digest, u32>,
}

impl ContentNumbers {
    fn of(&mut self, digest: Digest) -> Content {
        let next = u32::try_from(self.digests.len()).expect("there are fewer contents than bytes of memory");
        let number = *self.numbers.entry(digest).or_insert(next);
        if number == next {
            self.digests.push(digest);
        }
        Content(number)
    }

    fn digest(&self, content: Content) -> Option<Digest> {
        self.digests.get(usize::try_from(content.0).ok()?).copied()
    }
}

/// The store of contents.
#[derive(Debug)]
pub(crate) struct Contents {
    dir: PathBuf,
    pub(crate) numbers: ContentNumbers,
    /// Files of the ground are not copied.
    origins: BTreeMap<Digest, PathBuf>,
}

impl Contents {
    pub(crate) fn new(dir: &Path) -> Self {
        Contents { dir: dir.to_owned(), numbers: ContentNumbers::default(), origins: BTreeMap::new() }
    }

    /// A store in the same place for a run, with numbers of its own.
    pub(crate) fn for_run(&self) -> Self {
        Contents::new(&self.dir)
    }

    /// Keeps some bytes.
    ///
    /// # Errors
    /// When there is no more room.
    pub(crate) fn keep(&mut self, bytes: &[u8]) -> io::Result<Content> {
        let digest = Digest::of(bytes);
        let file = self.file(digest);
        if !file.exists() {
            // Another run may keep the same bytes at this moment.
            let own = self.dir.join(format!("new-{}", std::process::id()));
            if let Err(error) = fs::write(&own, bytes) {
                let _may_not_be_there = fs::remove_file(own);
                return Err(error);
            }
            fs::rename(own, file)?;
        }
        Ok(self.numbers.of(digest))
    }

    /// Gives a number to the content of a file that stays where it is.
    ///
    /// # Errors
    /// When it can't be read.
    pub(crate) fn refer_to(&mut self, file: &Path) -> io::Result<Content> {
        let opened = File::open(file)?;
        let metadata = opened.metadata()?;
        let digest = if metadata.len() <= DIGESTED_BYTES_MAX {
            Digest::of_file(opened)?
        } else {
            // A disk image takes minutes to read. Nobody has another one with the same bytes.
            Digest::of(format!("{}:{}", metadata.dev(), metadata.ino()).as_bytes())
        };
        self.origins.entry(digest).or_insert_with(|| file.to_owned());
        Ok(self.numbers.of(digest))
    }

    /// Opens a content.
    ///
    /// # Errors
    /// When there is none with this number.
    pub(crate) fn open(&self, content: Content) -> io::Result<File> {
        let digest = self.numbers.digest(content).ok_or(io::ErrorKind::NotFound)?;
        match File::open(self.file(digest)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                File::open(self.origins.get(&digest).ok_or(error)?)
            }
            opened => opened,
        }
    }

    fn file(&self, digest: Digest) -> PathBuf {
        self.dir.join(hex_of(&digest.0))
    }

    /// Gives a run the numbers of this store instead of its own.
    pub(crate) fn translate(&mut self, run: &mut Run, own: &ContentNumbers) -> Option<()> {
        for change in run.changes.values_mut() {
            let contents = match change {
                Change::Append(content) => vec![content],
                Change::Put(Entry::Link { target }) => vec![target],
                Change::Put(Entry::File { content, appended, .. }) => {
                    [content].into_iter().chain(appended).collect()
                }
                Change::Put(Entry::Nothing | Entry::Directory { .. } | Entry::Special { .. }) => Vec::new(),
            };
            for content in contents {
                *content = self.numbers.of(own.digest(*content)?);
            }
        }
        Some(())
    }
}
