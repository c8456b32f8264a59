//! The policies of `docs/hooks/cookbook.md`. Each test installs the real example, and tries every known way around it in both
//! versions of the hook interface.

mod approvals;
mod changes;
mod escapes;
mod instances;
mod pci;
pub(crate) mod policies;
mod post_runs;
mod scripts;
mod site;
