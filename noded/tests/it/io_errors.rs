//! Guests whose disks fail.
