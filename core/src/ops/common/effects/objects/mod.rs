//! The objects of effects, as scripts read them in the operation file. They list their fields explicitly, so that neither a
//! change of the stored model nor a secret in it reaches scripts.

mod access;
mod change;
mod key;
pub(crate) mod named;
mod settings;

pub use self::change::ObjectChange;
pub(in crate::ops) use self::change::list_difference;
pub(super) use self::key::ObjectKey;
