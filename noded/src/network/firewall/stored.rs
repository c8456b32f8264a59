//! The policy on disk, from which a restarted daemon restores the firewall without a master.

use std::path::Path;

use muster_host::{FileError, error_chain, read_if_there, write_atomic};
use muster_proto::{
    convert::firewall::{read_policy, write_policy},
    v1,
};
use prost::Message;

use super::ports::Policy;

pub(super) fn write(file: &Path, policy: Policy) -> Result<(), FileError> {
    let closed = policy.closed.into_iter().map(|key| v1::firewall_policy::Nic {
        uuid: key.nic.to_string(),
        network_uuid: key.network.map(|uuid| uuid.to_string()),
        groups: Vec::new(),
    });
    let stored = v1::StoredFirewallPolicy {
        closed: Some(v1::FirewallPolicy { nics: closed.collect(), ..Default::default() }),
        policy: Some(write_policy(policy.current)),
    };
    write_atomic(file, &stored.encode_to_vec(), 0o600)
}

/// Returns `None` if there is no file.
pub(super) fn read(file: &Path) -> Result<Option<Policy>, String> {
    let Some(bytes) = read_if_there(file).map_err(|error| error_chain(&error))? else { return Ok(None) };
    let damaged = |why: String| format!("{} is damaged: {why}", file.display());
    let stored = v1::StoredFirewallPolicy::decode(&bytes[..]).map_err(|error| damaged(error.to_string()))?;
    let (Some(wire), Some(closed)) = (stored.policy, stored.closed) else {
        return Err(damaged("it is incomplete".to_owned()));
    };
    let digest = wire.digest.clone();
    let [current, closed] =
        [wire, closed].map(|it| read_policy(it).map_err(|error| damaged(error_chain(&error))));
    let current = current?;
    if write_policy(current.clone()).digest != digest {
        return Err(damaged("its digest is wrong".to_owned()));
    }
    Ok(Some(Policy { digest, current, closed: closed?.nics.into_keys().collect() }))
}
