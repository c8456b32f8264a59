//! Automatic restarts.
