//! The lock that allows only one daemon at a time to use a host's node state.

use std::fs;

use muster_host::{Config, FileLock, failed, make_dir, make_private_dir};

use super::AgentError;

/// Everybody may pass through the state directory on the way to the facts.
const STATE_DIR_MODE: u32 = 0o755;

/// The lock that a daemon holds on a host's node state. To be taken before anything else: a daemon that opens a journal
/// ends what an earlier one left running.
#[derive(Debug)]
pub struct NodeLock(#[expect(dead_code, reason = "the lock lasts as long as this value")] FileLock);

impl NodeLock {
    /// Makes the state directories and takes the lock.
    ///
    /// # Errors
    /// When a directory can't be made, or another daemon has the lock.
    pub fn acquire(config: &Config) -> Result<Self, AgentError> {
        let folder = config.node_dir();
        make_dir(&config.state_dir, STATE_DIR_MODE)?;
        make_private_dir(&folder.join("calls"))?;
        let path = folder.join("lock");
        let file = fs::File::create(&path).map_err(failed("create", &path))?;
        let taken = FileLock::exclusive(file).map_err(failed("lock", &path))?;
        taken.map(NodeLock).ok_or(AgentError::InUse(path))
    }
}
