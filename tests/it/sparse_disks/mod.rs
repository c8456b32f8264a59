//! Sparse disks and their I/O modes.
