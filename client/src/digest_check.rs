//! Verifies the digest of a file while it is uploaded.

use muster_core::ovf::Algorithm;
use muster_host::hex_of;
use muster_proto::{file_chunks::BLOCK_BYTES, v1::FileChunk};
use sha1::Sha1;
use sha2::{Sha256, Sha512, digest::DynDigest};

/// The verification of a digest over the chunks of a file.
pub struct DigestCheck {
    name: &'static str,
    expected: String,
    hasher: Box<dyn DynDigest + Send>,
}

impl DigestCheck {
    /// Expects a digest in lower case.
    pub fn new(algorithm: Algorithm, hex: &str) -> Self {
        let (name, hasher): (_, Box<dyn DynDigest + Send>) = match algorithm {
            Algorithm::Sha1 => ("SHA-1", Box::new(Sha1::default())),
            Algorithm::Sha256 => ("SHA-256", Box::new(Sha256::default())),
            Algorithm::Sha512 => ("SHA-512", Box::new(Sha512::default())),
        };
        DigestCheck { name, expected: hex.to_owned(), hasher }
    }

    /// Adds the next chunk of the file.
    ///
    /// # Panics
    /// If its run of zeros exceeds the address space.
    pub fn update(&mut self, chunk: &FileChunk) {
        let zeros = usize::try_from(chunk.zeros).expect("the chunk was read into memory");
        for start in (0..zeros).step_by(BLOCK_BYTES) {
            self.hasher.update(&[0; BLOCK_BYTES][..BLOCK_BYTES.min(zeros - start)]);
        }
        self.hasher.update(&chunk.data);
    }

    /// Compares the digests.
    ///
    /// # Errors
    /// With both digests, if they differ.
    pub fn finish(self) -> Result<(), String> {
        let DigestCheck { name, expected, hasher } = self;
        let found = hex_of(&hasher.finalize());
        if expected == found {
            return Ok(());
        }
        Err(format!("wrong {name} digest: expected {expected}, but the file has {found}"))
    }
}
