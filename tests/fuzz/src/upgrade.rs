//! A record of release 5759b74, as its store or backup brings it to the migration: a key, a space and a value.

use muster_core::engine::Job;
use muster_master::store::{Records, decode, jobs_from, keys, upgrade_before_raft};

pub(crate) fn read(data: &[u8]) {
    let Some((key, value)) = std::str::from_utf8(data).ok().and_then(|text| text.split_once(' ')) else {
        return;
    };
    let Ok(converted) = upgrade_before_raft(key, value) else { return };
    if key.starts_with(keys::JOB) {
        decode::<Job>(key, &converted).expect("a converted job can be read");
        drop(jobs_from(&Records::from([(key.to_owned(), converted)])));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    include_str!("../../releases/5759b74/records.txt").lines().map(Vec::from).collect()
}
