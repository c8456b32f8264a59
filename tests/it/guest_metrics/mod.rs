//! The metrics of guests.
