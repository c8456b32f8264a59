//! Silences, which keep matching problems from opening for a time.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::finding::Finding;
use crate::verify::VerifyCode;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    pub id: u64,
    pub code: Option<VerifyCode>,
    /// Empty for all objects.
    pub object_type: String,
    pub object: String,
    /// Identifies an instance across renames.
    pub instance: Option<Uuid>,
    pub until_ms: u64,
    pub user: String,
    pub reason: String,
}

impl Silence {
    /// Returns the end of the longest silence that covers a finding now.
    pub fn until_ms(all: &[Silence], finding: &Finding, now_ms: u64) -> Option<u64> {
        all.iter().filter(|it| it.until_ms > now_ms && it.matches(finding)).map(|it| it.until_ms).max()
    }

    fn matches(&self, finding: &Finding) -> bool {
        let is_object = match &finding.owner {
            Some(owner) => self.instance == Some(owner.instance),
            None => self.object_type == finding.object_type && self.object == finding.object,
        };
        self.code.is_none_or(|code| code == finding.code) && (self.object_type.is_empty() || is_object)
    }
}
