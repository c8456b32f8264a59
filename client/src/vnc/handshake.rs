//! The server's side of the RFB handshake with VNC authentication (RFC 6143, section 7.1 and appendix A), without I/O.
//!
//! Send [`Handshake::GREETING`]. Then read [`Handshake::bytes_wanted`] bytes and pass them to [`Handshake::advance`], until
//! that returns anything but [`Step::Continue`].

use super::password::{Challenge, Password};

/// The security type of VNC authentication.
const VNC_AUTHENTICATION: u8 = 2;

/// The protocol version of a viewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// The server dictates the security type.
    V3_3,
    /// The viewer chooses the security type.
    V3_7,
    /// A failure has a reason, too.
    V3_8,
}

impl Version {
    /// Parses a ProtocolVersion message. As the RFC demands, an unknown version counts as 3.3.
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        match message.strip_prefix(b"RFB 003.")?.strip_suffix(b"\n")? {
            b"008" => Some(Version::V3_8),
            b"007" => Some(Version::V3_7),
            minor => (minor.len() == 3 && minor.iter().all(u8::is_ascii_digit)).then_some(Version::V3_3),
        }
    }

    /// Returns the SecurityResult message of a failure.
    pub(super) fn failure(self, reason: &str) -> Vec<u8> {
        let failed = 1_u32.to_be_bytes();
        match (self, u32::try_from(reason.len())) {
            (Version::V3_8, Ok(length)) => [&failed, &length.to_be_bytes(), reason.as_bytes()].concat(),
            (Version::V3_8, Err(_)) | (Version::V3_3 | Version::V3_7, _) => failed.to_vec(),
        }
    }
}

/// The viewer's next message.
#[derive(Clone, Copy)]
enum Awaited {
    Version,
    SecurityType(Version),
    Response(Version),
}

/// The handshake with one viewer.
pub struct Handshake {
    password: Password,
    challenge: Challenge,
    awaited: Awaited,
}

/// The outcome of a viewer's message, with the bytes to send in reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Continue(Vec<u8>),
    /// The viewer knows the password, and waits for the SecurityResult message.
    Authenticated(Version),
    WrongPassword(Vec<u8>),
    /// The peer is no VNC viewer, or does not support passwords.
    Invalid(Vec<u8>),
}

impl Handshake {
    /// The server's first message.
    pub const GREETING: &[u8] = b"RFB 003.008\n";

    /// Starts a handshake. Each needs a new random challenge.
    pub fn new(password: Password, challenge: Challenge) -> Self {
        Handshake { password, challenge, awaited: Awaited::Version }
    }

    /// Returns the length of the viewer's next message.
    pub fn bytes_wanted(&self) -> usize {
        match self.awaited {
            Awaited::Version => Handshake::GREETING.len(),
            Awaited::SecurityType(_) => 1,
            Awaited::Response(_) => self.challenge.len(),
        }
    }

    /// Processes the viewer's next message.
    pub fn advance(&mut self, message: &[u8]) -> Step {
        let (awaited, reply) = match self.awaited {
            Awaited::Version => match Version::parse(message) {
                None => return Step::Invalid(Vec::new()),
                Some(version @ Version::V3_3) => {
                    let security_type = u32::from(VNC_AUTHENTICATION).to_be_bytes();
                    (Awaited::Response(version), [&security_type[..], &self.challenge].concat())
                }
                Some(version @ (Version::V3_7 | Version::V3_8)) => {
                    (Awaited::SecurityType(version), vec![1, VNC_AUTHENTICATION])
                }
            },
            Awaited::SecurityType(version) if message == [VNC_AUTHENTICATION] => {
                (Awaited::Response(version), self.challenge.to_vec())
            }
            Awaited::SecurityType(version) => {
                return Step::Invalid(version.failure("a password is required"));
            }
            Awaited::Response(version) => {
                let is_right = |response| self.password.accepts(&self.challenge, response);
                return match message.try_into().is_ok_and(is_right) {
                    true => Step::Authenticated(version),
                    false => Step::WrongPassword(version.failure("wrong password")),
                };
            }
        };
        self.awaited = awaited;
        Step::Continue(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHALLENGE: Challenge = *b"0123456789abcdef";

    /// Returns the replies before the last message, and the outcome of the last one.
    fn run(messages: &[&[u8]]) -> (Vec<u8>, Step) {
        let mut handshake = Handshake::new(Password::new("password"), CHALLENGE);
        let mut replies = Vec::new();
        for message in messages {
            assert_eq!(message.len(), handshake.bytes_wanted());
            match handshake.advance(message) {
                Step::Continue(reply) => replies.extend(reply),
                end @ (Step::Authenticated(_) | Step::WrongPassword(_) | Step::Invalid(_)) => {
                    return (replies, end);
                }
            }
        }
        panic!("the handshake wants more");
    }

    #[test]
    fn each_version_authenticates() {
        let right = Password::new("password").response(&CHALLENGE);
        let (dictated, offered) =
            (b"\0\0\0\x020123456789abcdef".to_vec(), b"\x01\x020123456789abcdef".to_vec());
        for old in [b"RFB 003.003\n", b"RFB 003.005\n"] {
            assert_eq!(run(&[old, &right]), (dictated.clone(), Step::Authenticated(Version::V3_3)));
        }
        for (message, version) in [(b"RFB 003.007\n", Version::V3_7), (b"RFB 003.008\n", Version::V3_8)] {
            assert_eq!(run(&[message, &[2], &right]), (offered.clone(), Step::Authenticated(version)));
        }
    }

    #[test]
    fn only_version_3_8_gets_the_reason_of_a_failure() {
        let wrong = Password::new("passwore").response(&CHALLENGE);
        assert_eq!(run(&[b"RFB 003.003\n", &wrong]).1, Step::WrongPassword(vec![0, 0, 0, 1]));
        assert_eq!(run(&[b"RFB 003.007\n", &[2], &wrong]).1, Step::WrongPassword(vec![0, 0, 0, 1]));
        let reason = b"\0\0\0\x01\0\0\0\x0ewrong password".to_vec();
        assert_eq!(run(&[b"RFB 003.008\n", &[2], &wrong]).1, Step::WrongPassword(reason));
    }

    #[test]
    fn a_viewer_cannot_choose_to_skip_the_password() {
        assert_eq!(run(&[b"RFB 003.007\n", &[1]]).1, Step::Invalid(vec![0, 0, 0, 1]));
        for other in [b"GET / HTTP/1", b"RFB 004.000\n", b"RFB 003.00x\n"] {
            assert_eq!(run(&[other]), (Vec::new(), Step::Invalid(Vec::new())));
        }
    }
}
