//! Host resources for guests: the accelerator, CPU features, machine types, huge pages, PCI devices and I/O modes.

pub(super) mod disk_io;
pub(super) mod host_cpu;
pub(super) mod huge_pages;
pub(super) mod machine;
pub(super) mod probe;
pub(super) mod procfs;
pub(super) mod vfio;
