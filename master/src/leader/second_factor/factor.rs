//! One user's second factor, and the check of a code.

use std::io;

use muster_core::access::Secret;
use muster_host::web::{random_bytes, secret_hash};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

const RECOVERY_CODES: usize = 10;

/// Draws the key of a new authenticator, in base32. RFC 4226 recommends 160 bits.
pub(super) fn new_key() -> io::Result<Secret> {
    Ok(Secret(totp_rs::Secret::new_stack(random_bytes()?).to_base32()))
}

/// Returns the URL that authenticators read from a QR code.
pub(super) fn url(key: &Secret, cluster: &str, user: &str) -> String {
    let [issuer, user] =
        [&format!("Muster {cluster}"), user].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC).to_string());
    format!("otpauth://totp/{issuer}:{user}?secret={}&issuer={issuer}", key.0)
}

/// Removes the separators with which codes are shown and typed.
fn normalized(code: &str) -> String {
    code.chars().filter(|c| !c.is_whitespace() && *c != '-').map(|c| c.to_ascii_lowercase()).collect()
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Factor {
    /// The user's `factor_stamp` at the enrolment.
    pub(super) stamp: Uuid,
    key: Secret,
    /// The period of the last code that was accepted. No code counts twice.
    last_step: u64,
    /// The hashes of the unused recovery codes. Each has 80 random bits, so a fast hash is enough.
    recovery: Vec<Secret>,
}

impl Factor {
    pub(super) fn new(stamp: Uuid, key: Secret) -> Self {
        Factor { stamp, key, last_step: 0, recovery: Vec::new() }
    }

    /// Replaces its recovery codes, and returns the new ones.
    pub(super) fn draw_recovery_codes(&mut self) -> io::Result<Vec<String>> {
        let mut codes = Vec::new();
        for _ in 0..RECOVERY_CODES {
            let groups = random_bytes::<10>()?.chunks(2).map(muster_host::hex_of).collect::<Vec<_>>();
            codes.push(groups.join("-"));
        }
        self.recovery = codes.iter().map(|code| Secret(secret_hash(&normalized(code)))).collect();
        Ok(codes)
    }

    /// Returns the factor after a code has been used up, or `None` if the code is wrong. Clocks may differ by one period.
    pub(super) fn after(&self, code: &str, now_ms: u64) -> Option<Self> {
        let (code, mut after) = (normalized(code), self.clone());
        if let Some(index) = self.recovery.iter().position(|hash| hash.0 == secret_hash(&code)) {
            after.recovery.remove(index);
            return Some(after);
        }
        let key = totp_rs::Secret::try_from_base32(&self.key.0).ok()?;
        let totp = totp_rs::Builder::new().with_secret(key).with_skew(1).build().ok()?;
        let step = totp.check(&code, now_ms / 1000)?;
        // A step from a clock that was far ahead must not lock the user out.
        let is_replay = (step..=step + 2).contains(&self.last_step);
        after.last_step = step;
        (!is_replay).then_some(after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of RFC 6238, appendix B, whose codes at 1111111109 s and 1111111111 s end in these digits.
    fn factor() -> Factor {
        Factor::new(Uuid::nil(), Secret("GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ".to_owned()))
    }

    #[test]
    fn a_code_counts_once_and_only_near_its_time() {
        let now_ms = 1_111_111_111_000;
        assert_eq!(factor().after("081804", now_ms + 60_000), None);
        assert_eq!(factor().after("000000", now_ms), None);
        assert_eq!(factor().after("", now_ms), None);
        let used = factor().after("081 804", now_ms).unwrap();
        assert_eq!(used.after("081804", now_ms), None);
        let used = used.after("050471", now_ms).unwrap();
        assert_eq!((used.after("050471", now_ms), used.after("081804", now_ms)), (None, None));
    }

    #[test]
    fn a_recovery_code_counts_once_and_is_not_stored() {
        let mut factor = factor();
        let codes = factor.draw_recovery_codes().unwrap();
        assert!(!serde_json::to_string(&factor).unwrap().contains(&normalized(&codes[3])));
        let used = factor.after(&codes[3].to_uppercase(), 60_000).unwrap();
        assert_eq!(used.after(&codes[3], 60_000), None);
        assert!(used.after(&codes[4], 60_000).is_some());
    }
}
