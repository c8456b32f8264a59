//! Operations on security groups, and the rules for attaching them.

pub(super) mod add;
pub(super) mod apply;
pub(super) mod attachments;
mod common;
pub(super) mod modify;
pub(super) mod remove;
