//! Operations on networks, and the allocation of addresses from them.

pub(super) mod add;
pub(super) mod apply;
pub(super) mod connect;
pub(super) mod disconnect;
pub(super) mod modify;
pub(super) mod remove;
pub(super) mod rename;
pub(super) mod spoof_filter;
