//! The labels of this node's volumes: whose disk each is, and whether a guest or only a mirror last wrote to it.

mod calls;
mod store;

pub(crate) use self::{calls::with_labels, store::Labels};
