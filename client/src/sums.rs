//! Reads the sums files that vendors publish beside their images, such as `SHA512SUMS`.
//!
//! Lines have the form `HEX  NAME`, `HEX *NAME` or `SHA256 (NAME) = HEX`. A PGP signature is skipped, not verified.

const SIGNED_MESSAGE: &str = "-----BEGIN PGP SIGNED MESSAGE-----";
const SIGNATURE: &str = "-----BEGIN PGP SIGNATURE-----";
const NAMES_SHOWN_MAX: usize = 3;

/// A supported hash function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Algorithm {
    Sha256,
    Sha512,
}

impl Algorithm {
    /// Returns the name in flags and programs.
    pub fn key(self) -> &'static str {
        match self {
            Algorithm::Sha256 => "sha256",
            Algorithm::Sha512 => "sha512",
        }
    }

    /// Returns the length of a digest in hexadecimal.
    pub fn digits(self) -> usize {
        match self {
            Algorithm::Sha256 => 64,
            Algorithm::Sha512 => 128,
        }
    }
}

/// A digest in lower-case hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digest {
    algorithm: Algorithm,
    hex: String,
}

impl Digest {
    /// Parses hexadecimal digits in either case. Their number determines the algorithm.
    pub fn parse(text: &str) -> Option<Self> {
        let algorithm =
            [Algorithm::Sha256, Algorithm::Sha512].into_iter().find(|it| it.digits() == text.len())?;
        text.bytes()
            .all(|byte| byte.is_ascii_hexdigit())
            .then(|| Digest { algorithm, hex: text.to_ascii_lowercase() })
    }

    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    pub fn hex(&self) -> &str {
        &self.hex
    }
}

/// The reason why a sums file cannot verify a file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SumsError {
    #[error("it has no SHA-256 or SHA-512 digest")]
    NoDigests,
    #[error(
        "it has no digest for {name:?}, only for {listed}: keep the vendor's file name, or use --sha256 or --sha512"
    )]
    NotListed { name: String, listed: String },
    #[error("it has different digests for {0:?}: give the right one with --sha256 or --sha512")]
    Ambiguous(String),
}

/// Returns the lines that count: of a clearsigned file, only those that the signature covers.
fn lines(text: &str) -> Vec<&str> {
    let lines = text.lines().map(str::trim);
    if !lines.clone().any(|line| line == SIGNED_MESSAGE) {
        return lines.collect();
    }
    // An empty line ends the armor's headers.
    let signed = lines.skip_while(|line| *line != SIGNED_MESSAGE).skip_while(|line| !line.is_empty());
    signed.take_while(|line| *line != SIGNATURE).map(|line| line.strip_prefix("- ").unwrap_or(line)).collect()
}

/// Parses `SHA256 (NAME) = HEX`, and OpenSSL's `SHA2-256(NAME)= HEX`.
fn tagged(line: &str) -> Option<(&str, Digest)> {
    let ((tag, rest), (_, hex)) = (line.split_once('(')?, line.rsplit_once('=')?);
    let (name, digest) = (rest.rsplit_once(')')?.0, Digest::parse(hex.trim())?);
    let tag = tag.trim().to_ascii_lowercase().replace("sha2-", "sha").replace("sha-", "sha");
    (tag == digest.algorithm.key()).then_some((name, digest))
}

/// Parses `HEX  NAME`, `HEX *NAME`, or a digest alone, whose name is empty.
fn untagged(line: &str) -> Option<(&str, Digest)> {
    let (hex, name) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    let name = name.trim_start();
    Some((name.strip_prefix('*').unwrap_or(name), Digest::parse(hex)?))
}

/// Returns the digests that a sums file has for a file name: at least one, and at most one for each algorithm.
///
/// # Errors
/// When it has none, or contradicts itself.
pub fn digests_of(text: &str, name: &str) -> Result<Vec<Digest>, SumsError> {
    let entries =
        Vec::from_iter(lines(text).into_iter().filter_map(|line| untagged(line).or_else(|| tagged(line))));
    let matches: [&dyn Fn(&str) -> bool; 3] = [
        &|listed| listed.strip_prefix("./").unwrap_or(listed) == name,
        &|listed| listed.rsplit('/').next() == Some(name),
        // A file for one image may have its digest alone, or that of standard input.
        &|listed| entries.len() == 1 && ["", "-"].contains(&listed),
    ];
    for is_match in matches {
        let found = entries.iter().filter(|(listed, _)| is_match(listed));
        let mut digests = Vec::from_iter(found.map(|(_, digest)| digest.clone()));
        digests.sort();
        digests.dedup();
        if digests.windows(2).any(|pair| pair[0].algorithm == pair[1].algorithm) {
            return Err(SumsError::Ambiguous(name.to_owned()));
        }
        if !digests.is_empty() {
            return Ok(digests);
        }
    }
    if entries.is_empty() {
        return Err(SumsError::NoDigests);
    }
    let shown =
        entries.iter().take(NAMES_SHOWN_MAX).map(|(listed, _)| format!("{:?}", format!("{listed:.120}")));
    let mut listed = Vec::from_iter(shown).join(", ");
    if entries.len() > NAMES_SHOWN_MAX {
        listed += &format!(" and {} more", entries.len() - NAMES_SHOWN_MAX);
    }
    Err(SumsError::NotListed { name: name.to_owned(), listed })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In `text`, `<a>` and `<b>` stand for SHA-256 digests and `<c>` for a SHA-512 one. `expected` is their letters, or
    /// a part of the error.
    #[track_caller]
    fn check(text: &str, expected: &str) {
        let text = text
            .replace("<a>", &"A".repeat(64))
            .replace("<b>", &"b".repeat(64))
            .replace("<c>", &"c".repeat(128));
        match digests_of(&text, "my disk (1).xz") {
            Ok(digests) => assert_eq!(String::from_iter(digests.iter().map(|it| &it.hex()[..1])), expected),
            Err(error) => assert!(expected.len() > 2 && error.to_string().contains(expected), "{error}"),
        }
    }

    #[test]
    fn each_form_of_line_is_read() {
        check("<b>  other\n<c>  my disk (1).xz\n", "c");
        check("<a> *my disk (1).xz\r\n<b> *my disk (1).xz.sig\r\n", "a");
        check(
            "# my disk (1).xz: 5 bytes\nSHA256 (my disk (1).xz) = <a>\nSHA512 (my disk (1).xz) = <c>",
            "ac",
        );
        check("SHA2-512(my disk (1).xz)= <c>\n", "c");
        check("<c>\n", "c");
        check("<a>  -\n", "a");
    }

    #[test]
    fn the_exact_name_wins_over_one_in_a_directory() {
        check("<a>  images/my disk (1).xz\n", "a");
        check("<a>  old/my disk (1).xz\n<b>  ./my disk (1).xz\n", "b");
        check("<a>  old/my disk (1).xz\n<b>  new/my disk (1).xz\n", "different digests");
        check("<a>  my disk (1).xz\n<a>  my disk (1).xz\n", "a");
    }

    #[test]
    fn only_the_signed_part_counts() {
        let signed = |line: &str| {
            let outside = "<b>  my disk (1).xz";
            format!(
                "{outside}\n{SIGNED_MESSAGE}\r\nHash: SHA256\r\n\r\n{line}\r\n{SIGNATURE}\r\n\r\n{outside}\n"
            )
        };
        check(&signed("SHA256 (my disk (1).xz) = <a>"), "a");
        check(&signed("- <a>  my disk (1).xz"), "a");
        check(&signed("<a>  other"), "no digest for \"my disk (1).xz\", only for \"other\"");
    }

    #[test]
    fn other_files_and_algorithms_are_refused() {
        check("", "no SHA-256 or SHA-512 digest");
        check("<html>", "no SHA-256 or SHA-512 digest");
        check("0123456789abcdef0123456789abcdef  my disk (1).xz", "no SHA-256 or SHA-512 digest");
        check(
            "BLAKE2b (my disk (1).xz) = <c>\nSHA512 (my disk (1).xz) = <a>",
            "no SHA-256 or SHA-512 digest",
        );
        check("<a>  not my disk (1).xz\n", "no digest for");
        check("<a>\n<b>\n<c>\n<c>  d", "and 1 more");
    }
}
