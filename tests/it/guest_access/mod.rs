//! The screen, the logs and the agent of real guests.
