//! The health of backups, which follows from the configuration alone.
//!
//! | module | contents |
//! |---|---|
//! | [`evidence`] | what the steps and the end of a job prove or disprove about backups |
//! | [`tasks`] | the backups, uploads, drills and upkeep that are due, and the evidence against each |

pub mod evidence;
pub mod standbys;
pub mod tasks;
