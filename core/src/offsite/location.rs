//! The address of a repository, in restic's notation.

use serde::{Deserialize, Serialize};

const BYTES_MAX: usize = 1024;
/// The punctuation of a path on a server. restic would decode `%`, and end a URL's path at `?` or `#`.
const PATH_PUNCTUATION: &str = "._-/ ~+=@";

/// An address without a password, and without anything that restic or ssh could take for an option.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Location(String);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend<'a> {
    Directory,
    S3,
    Rest,
    /// The host is without brackets.
    Sftp {
        user: &'a str,
        host: &'a str,
        port: Option<&'a str>,
    },
}

/// The wrong part of a location. It does not quote it, because it may be a password.
type Reason = &'static str;

fn is_word(text: &str, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}

fn check_host(host: &str) -> Result<(), Reason> {
    if host.contains('@') {
        return Err("it has a user or a password, which belong in the file of --credentials-file");
    }
    is_word(host, ".-:[]").then_some(()).ok_or("its host is not a name or an address")
}

fn check_path(path: &str) -> Result<(), Reason> {
    let is_valid = is_word(path, PATH_PUNCTUATION) && path.trim() == path;
    is_valid
        .then_some(())
        .ok_or("its path is empty, or has other characters than letters, digits, inner blanks and ._-/~+=@")
}

fn without_scheme(url: &str) -> Option<&str> {
    ["https://", "http://"].iter().find_map(|scheme| url.strip_prefix(scheme))
}

fn s3(text: &str) -> Result<Backend<'_>, Reason> {
    let parts =
        without_scheme(text).unwrap_or(text).split_once('/').filter(|(_, path)| !path.starts_with('/'));
    let (host, path) =
        parts.ok_or("it lacks the server or the bucket: expected s3:https://HOST/BUCKET[/PATH]")?;
    check_host(host).and(check_path(path)).map(|()| Backend::S3)
}

fn rest(text: &str) -> Result<Backend<'_>, Reason> {
    let url = without_scheme(text).ok_or("rest: must be followed by https:// or http://")?;
    let (host, path) = url.split_once('/').unwrap_or((url, ""));
    // A password may have a slash.
    check_host(if url.contains('@') { url } else { host })?;
    if path.is_empty() { Ok(Backend::Rest) } else { check_path(path).map(|()| Backend::Rest) }
}

fn sftp(text: &str) -> Result<Backend<'_>, Reason> {
    let url = text.strip_prefix("//");
    let parts = url.map_or(text.split_once(':'), |url| url.split_once('/'));
    let (login, path) = parts.ok_or("it lacks the path: expected sftp:USER@HOST:/PATH")?;
    let (user, server) =
        login.rsplit_once('@').ok_or("it lacks the user, and no SSH configuration is read")?;
    if !is_word(user, "._-@") {
        return Err("its user has a password, or other characters than letters, digits and ._-@");
    }
    if url.is_none() && server.starts_with('[') && path.contains(']') {
        return Err("an IPv6 address needs the form sftp://USER@[ADDRESS]:PORT//PATH");
    }
    if path.starts_with('~') {
        return Err(
            "its path starts with ~, which SFTP does not expand: a relative path is in the home directory",
        );
    }
    check_host(server).and(check_path(path))?;
    let (host, port) = match server.rsplit_once(':').filter(|_| !server.ends_with(']')) {
        Some((host, port)) => (host, Some(port).filter(|it| !it.is_empty())),
        None => (server, None),
    };
    Ok(Backend::Sftp { user, host: host.trim_matches(['[', ']']), port })
}

fn backend(text: &str) -> Result<Backend<'_>, Reason> {
    match text.split_once(':') {
        Some(("s3", address)) => s3(address),
        Some(("rest", address)) => rest(address),
        Some(("sftp", address)) => sftp(address),
        _ if !text.starts_with('/') => Err(Location::EXPECTED),
        _ if text.trim_matches(['/', '.']).is_empty() || text.contains(char::is_control) => {
            Err("its directory is the root, or has a control character")
        }
        _ => Ok(Backend::Directory),
    }
}

impl Location {
    const EXPECTED: Reason = "expected s3:https://HOST/BUCKET[/PATH], rest:https://HOST[:PORT]/PATH, sftp:USER@HOST:/PATH, \
                              sftp://USER@HOST:PORT//PATH or /DIRECTORY, without a password";

    /// Parses a location. `local:/PATH` and `s3://HOST/BUCKET` become the usual forms.
    ///
    /// # Errors
    /// Names the wrong part, and quotes nothing.
    pub fn parse(text: &str) -> Result<Self, Reason> {
        let text = match text.strip_prefix("s3://") {
            // In Amazon's own notation, the bucket comes first.
            Some(address) if !address.split('/').next().is_some_and(|host| host.contains(['.', ':'])) => {
                return Err("s3:// must be followed by the server, as in s3://s3.amazonaws.com/BUCKET");
            }
            Some(address) => format!("s3:{address}"),
            None => text.strip_prefix("local:").unwrap_or(text).to_owned(),
        };
        if text.len() > BYTES_MAX {
            return Err("it has more than 1,024 bytes");
        }
        backend(&text)?;
        Ok(Location(text))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn backend(&self) -> Backend<'_> {
        backend(&self.0).expect("it has been parsed")
    }

    /// Warns of an SFTP path that was probably meant to start with a port.
    pub fn warning(&self) -> Option<String> {
        let (login, path) =
            self.0.strip_prefix("sftp:").filter(|it| !it.starts_with("//"))?.split_once(':')?;
        let (port, below) = path.split_once('/').filter(|(first, _)| first.parse::<u16>().is_ok())?;
        Some(format!(
            "{port} is a directory on port 22 here: for the port {port}, write sftp://{login}:{port}//{below}"
        ))
    }
}

impl From<Location> for String {
    fn from(location: Location) -> String {
        location.0
    }
}

impl TryFrom<String> for Location {
    type Error = Reason;

    fn try_from(text: String) -> Result<Self, Reason> {
        Location::parse(&text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restics_usual_locations_are_read() {
        let sftp = |user, host, port| Backend::Sftp { user, host, port };
        for (text, backend) in [
            ("/mnt/usb disk", Backend::Directory),
            ("local:/mnt/a:b", Backend::Directory),
            ("s3:https://[2001:db8::1]:9000/bucket/a", Backend::S3),
            ("s3:s3.example.org/bucket", Backend::S3),
            ("s3://s3.example.org/bucket", Backend::S3),
            ("rest:https://example.org:8000/", Backend::Rest),
            ("rest:http://[::1]/prod/vault/", Backend::Rest),
            ("sftp:u@example.org:/srv/a", sftp("u", "example.org", None)),
            ("sftp:u@corp@example.org:/srv/a", sftp("u@corp", "example.org", None)),
            ("sftp:u@example.org:/srv/a b", sftp("u", "example.org", None)),
            ("sftp://u@example.org:23//srv/a", sftp("u", "example.org", Some("23"))),
            ("sftp://u@[::1]:2222//a", sftp("u", "::1", Some("2222"))),
            ("sftp://u@[::1]/a", sftp("u", "::1", None)),
        ] {
            let location = Location::parse(text).unwrap();
            assert_eq!((location.backend(), location.warning()), (backend, None));
        }
        assert_eq!(Location::parse("s3://s3.example.org/b").unwrap().as_str(), "s3:s3.example.org/b");
        let warning = Location::parse("sftp:u@h:2222/srv/r").unwrap().warning().unwrap();
        assert!(warning.ends_with("write sftp://u@h:2222//srv/r"), "{warning}");
    }

    /// The store has the location of each remote and of each job, also of one that failed.
    #[test]
    fn every_location_that_0_3_0_accepted_is_still_read() {
        for (host, path) in ["h", "[h]", "[", "]", "h.-"]
            .into_iter()
            .flat_map(|host| ["a", "a//", "._-"].map(|path| (host, path)))
        {
            let forms = [
                format!("sftp:u@{host}:/{path}"),
                format!("sftp://u@{host}::/{path}"),
                format!("s3:{host}:/{path}"),
            ];
            for text in forms {
                assert_eq!(Location::try_from(text.clone()).map(String::from), Ok(text));
            }
        }
    }

    #[test]
    fn a_location_has_no_password_option_or_command() {
        for (text, expected) in [
            ("", "expected s3:"),
            ("a/b", "expected s3:"),
            ("rclone:a:b", "expected s3:"),
            ("/", "the root"),
            ("s3://bucket/a", "followed by the server"),
            ("s3:https://h", "lacks the server or the bucket"),
            ("s3:https://u:p@h/b", "--credentials-file"),
            ("rest:https://u:1/p@h/b", "--credentials-file"),
            ("rest:h/b", "https://"),
            ("rest:https://h/a?b", "its path"),
            ("sftp://u:p@h//a", "its user"),
            ("sftp:-oX@h:/a", "its user"),
            ("sftp:h:/a", "lacks the user"),
            ("sftp:u@h x:/a", "its host"),
            ("sftp:u@[::1]:/a", "IPv6"),
            ("sftp:u@h:~/a", "home directory"),
        ] {
            let why = Location::parse(text).unwrap_err();
            assert!(why.contains(expected), "{text}: {why}");
        }
    }
}
