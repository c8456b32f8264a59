//! The policies of `docs/hooks/cookbook.md`. Each test installs the real example, and tries every known way around it in both
//! versions of the hook interface.

mod changes;
mod escapes;
mod instances;
mod pci;
mod scripts;
mod site;
