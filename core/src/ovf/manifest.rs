//! The manifest of a package, whose lines have the form `SHA256(NAME)= HEX`.

use super::error::{OvfError, quoted};

/// A hash function of manifests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Algorithm {
    Sha1,
    Sha256,
    Sha512,
}

/// The digest that a file must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digest {
    pub algorithm: Algorithm,
    /// In lower case.
    pub hex: String,
}

/// File names with their digests. The names are only compared, and never opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest(Vec<(String, Digest)>);

fn entry(line: &str) -> Option<(String, Digest)> {
    let (function, rest) = line.split_once('(')?;
    let (path, hex) = rest.rsplit_once(')')?;
    // OpenSSL 3 writes SHA2-256.
    let (algorithm, digits) = match function.trim().to_ascii_uppercase().replace('-', "").as_str() {
        "SHA1" => (Algorithm::Sha1, 40),
        "SHA256" | "SHA2256" => (Algorithm::Sha256, 64),
        "SHA512" | "SHA2512" => (Algorithm::Sha512, 128),
        _ => return None,
    };
    let (name, hex) = (path.rsplit('/').next()?, hex.trim().strip_prefix('=')?.trim().to_ascii_lowercase());
    (hex.len() == digits && hex.bytes().all(|b| b.is_ascii_hexdigit()))
        .then(|| (name.to_owned(), Digest { algorithm, hex }))
}

impl Manifest {
    pub fn parse(text: &str) -> Result<Self, OvfError> {
        let lines = (1_u64..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
        let entries = lines.map(|(number, line)| {
            entry(line).ok_or_else(|| {
                OvfError(format!(
                    "line {number} of the manifest is {}: expected SHA1, SHA256 or SHA512, and then (NAME)= HEX",
                    quoted(line)
                ))
            })
        });
        entries.collect::<Result<_, _>>().map(Manifest)
    }

    /// Returns the strongest digest of a file.
    pub fn digest(&self, name: &str) -> Option<&Digest> {
        self.0
            .iter()
            .filter(|(listed, _)| listed == name)
            .map(|(_, digest)| digest)
            .max_by_key(|it| it.algorithm)
    }
}
