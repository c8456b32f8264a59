//! The shutdown of a host with guests.
