//! Operations on the certificates of nodes and clients.

pub(super) mod client_revoke;
pub(super) mod client_sign;
pub(super) mod renew;
