//! One-time passwords, and the challenge and response of VNC authentication (RFC 6143, section 7.2.2).

use std::hint::black_box;

use des::{
    Des,
    cipher::{BlockCipherEncrypt, KeyInit},
};
use uuid::Uuid;

/// VNC uses no more of a password.
const PASSWORD_BYTES: usize = 8;
/// Letters and digits that cannot be mistaken for one another. Eight of them hold 46 bits.
const ALPHABET: &[u8] = b"abcdefghijkmnpqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789";

/// The random bytes that a viewer encrypts with the password.
pub type Challenge = [u8; 16];

/// A VNC password.
#[derive(Clone)]
pub struct Password(String);

/// Yields bytes from the system's random source: those of version 4 UUIDs that hold neither version nor variant.
fn random_bytes() -> impl Iterator<Item = u8> {
    let bytes =
        std::iter::repeat_with(Uuid::new_v4).flat_map(|uuid| uuid.into_bytes().into_iter().enumerate());
    bytes.filter(|(index, _)| ![6, 8].contains(index)).map(|(_, byte)| byte)
}

pub(super) fn random_challenge() -> Challenge {
    let mut bytes = random_bytes();
    std::array::from_fn(|_| bytes.next().expect("the iterator is endless"))
}

impl Password {
    pub fn new(text: &str) -> Self {
        Password(text.to_owned())
    }

    pub fn random() -> Self {
        let letters = random_bytes().filter_map(|byte| ALPHABET.get(usize::from(byte % 64)).copied());
        Password(letters.take(PASSWORD_BYTES).map(char::from).collect())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Computes the response of a viewer that knows the password.
    pub fn response(&self, challenge: &Challenge) -> Challenge {
        let mut key = [0; PASSWORD_BYTES];
        for (slot, byte) in key.iter_mut().zip(self.0.bytes()) {
            // The RFC does not say so, but every implementation mirrors the bits of the key.
            *slot = byte.reverse_bits();
        }
        let (cipher, mut response) = (Des::new(&key.into()), *challenge);
        for block in response.as_chunks_mut::<8>().0 {
            cipher.encrypt_block(block.into());
        }
        response
    }

    /// Checks a response in a time that does not depend on where it differs.
    pub(super) fn accepts(&self, challenge: &Challenge, response: &Challenge) -> bool {
        let pairs = self.response(challenge).into_iter().zip(response);
        pairs.fold(0, |difference, (expected, given)| black_box(difference | (expected ^ given))) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The responses are from `openssl enc -des-ecb -nopad`, with the mirrored password as the key.
    #[test]
    fn responses_match_known_vectors() {
        let challenge = *b"0123456789abcdef";
        for (password, expected) in [
            ("password", 0x5645abeb5f1e6475e8feb11beb66ea19_u128),
            ("password and more", 0x5645abeb5f1e6475e8feb11beb66ea19),
            ("abc", 0xc26d0c7e75fc43b1f9ee37f56318cd39),
        ] {
            assert_eq!(Password::new(password).response(&challenge), expected.to_be_bytes(), "{password}");
        }
    }

    #[test]
    fn every_byte_of_a_response_counts() {
        let (password, challenge) = (Password::random(), random_challenge());
        assert!(password.accepts(&challenge, &password.response(&challenge)));
        for index in 0..challenge.len() {
            let mut response = password.response(&challenge);
            response[index] ^= 1;
            assert!(!password.accepts(&challenge, &response));
        }
    }

    #[test]
    fn passwords_and_challenges_do_not_repeat() {
        let (one, other) = (Password::random(), Password::random());
        assert_eq!(one.as_str().len(), 8);
        assert_ne!(one.as_str(), other.as_str());
        assert_ne!(random_challenge(), random_challenge());
    }
}
