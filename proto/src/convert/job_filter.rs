//! Converts job filters between protobuf and core types.

use muster_core::engine::FilterRule;

use super::{WireError, fields, operation::REASON_BYTES_MAX};
use crate::v1;

impl TryFrom<v1::JobFilter> for FilterRule {
    type Error = WireError;

    fn try_from(wire: v1::JobFilter) -> Result<Self, WireError> {
        let v1::JobFilter { uuid, priority, predicates, action, reason, watermark, user, created_ms } = wire;
        let uuid = fields::uuid("uuid", &uuid)?;
        let action =
            action.parse().map_err(|expected: &str| WireError::wrong("action", &action, expected))?;
        let reason =
            fields::text("reason", reason, REASON_BYTES_MAX, "expected at most 1024 bytes without NUL")?;
        Ok(FilterRule { uuid, watermark, priority, predicates, action, user, reason, created_ms })
    }
}

impl From<FilterRule> for v1::JobFilter {
    fn from(rule: FilterRule) -> Self {
        let FilterRule { uuid, watermark, priority, predicates, action, user, reason, created_ms } = rule;
        let (uuid, action) = (uuid.to_string(), action.to_string());
        v1::JobFilter { uuid, priority, predicates, action, reason, watermark, user, created_ms }
    }
}
