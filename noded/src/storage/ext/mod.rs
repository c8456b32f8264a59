//! Pools whose volumes a Ganeti ExtStorage provider manages.

mod attached;
mod driver;
mod provider;

pub use attached::parse_attach_output;
pub(super) use driver::Ext;
