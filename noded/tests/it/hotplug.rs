//! Changes of the devices of running guests.
