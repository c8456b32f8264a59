//! What reads bytes that others wrote, each as a function that a fuzzer can call. It must neither panic nor hang, nor take much more
//! memory than it was given; what is read has to come back from the store as it was.
//!
//! The test `replay::what_others_write_is_no_danger` gives each target its seeds and what `corpus/` has for it; `tests/fuzz/run`
//! searches for more.

mod answers;
mod backups;
mod claims;
mod drive;
mod enrolment;
mod fields;
mod filters;
mod firewall;
mod frames;
mod ganeti;
mod ganeti_exports;
mod group;
mod guest_input;
mod guest_paths;
mod guest_stores;
mod hosts;
mod image_archives;
mod image_formats;
mod images;
mod journal;
mod journal_file;
mod master;
mod mounts;
mod node_requests;
mod notifications;
mod ovf;
mod parameters;
mod placement;
mod qmp;
mod records;
mod remotes;
#[cfg(test)]
mod replay;
mod requests;
mod scripts;
mod storage;
mod submit;
mod sums;
mod transfers;
mod upgrade;
mod user_input;
mod web_users;

use std::{sync::LazyLock, time::Duration};

use muster_core::{
    model::Cluster,
    ops::{Op, SubmitContext, all_examples},
};
use tokio::runtime::{Builder, Runtime};

/// What takes longer hangs, however busy the machine is.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// Something that reads what others wrote.
pub struct Target {
    /// As its directory in `corpus/` is called.
    pub name: &'static str,
    /// Reads bytes as its service would.
    pub read: fn(&[u8]),
    /// What is written in earnest: where a search begins.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

pub const TARGETS: [Target; 38] = [
    Target { name: "answers", read: answers::read, seeds: answers::seeds },
    Target { name: "backups", read: backups::read, seeds: backups::seeds },
    Target { name: "claims", read: claims::read, seeds: claims::seeds },
    Target { name: "remotes", read: remotes::read, seeds: remotes::seeds },
    Target { name: "ganeti", read: ganeti::read, seeds: ganeti::seeds },
    Target { name: "enrolment", read: enrolment::read, seeds: enrolment::seeds },
    Target { name: "fields", read: fields::read, seeds: fields::seeds },
    Target { name: "filters", read: filters::read, seeds: filters::seeds },
    Target { name: "frames", read: frames::read, seeds: frames::seeds },
    Target { name: "ganeti-exports", read: ganeti_exports::read, seeds: ganeti_exports::seeds },
    Target { name: "group", read: group::read, seeds: group::seeds },
    Target { name: "guest-input", read: guest_input::read, seeds: guest_input::seeds },
    Target { name: "guest-paths", read: guest_paths::read, seeds: guest_paths::seeds },
    Target { name: "firewall", read: firewall::read, seeds: firewall::seeds },
    Target { name: "guest-stores", read: guest_stores::read, seeds: guest_stores::seeds },
    Target { name: "hosts", read: hosts::read, seeds: hosts::seeds },
    Target { name: "image-archives", read: image_archives::read, seeds: image_archives::seeds },
    Target { name: "image-formats", read: image_formats::read, seeds: image_formats::seeds },
    Target { name: "images", read: images::read, seeds: images::seeds },
    Target { name: "journal", read: journal::read, seeds: journal::seeds },
    Target { name: "journal-file", read: journal_file::read, seeds: journal_file::seeds },
    Target { name: "mounts", read: mounts::read, seeds: mounts::seeds },
    Target { name: "storage", read: storage::read, seeds: storage::seeds },
    Target { name: "node-requests", read: node_requests::read, seeds: node_requests::seeds },
    Target { name: "ovf", read: ovf::read, seeds: ovf::seeds },
    Target { name: "parameters", read: parameters::read, seeds: parameters::seeds },
    Target { name: "placement", read: placement::read, seeds: placement::seeds },
    Target { name: "qmp", read: qmp::read, seeds: qmp::seeds },
    Target { name: "records", read: records::read, seeds: records::seeds },
    Target { name: "requests", read: requests::read, seeds: requests::seeds },
    Target { name: "scripts", read: scripts::read, seeds: scripts::seeds },
    Target { name: "submit", read: submit::read, seeds: submit::seeds },
    Target { name: "sums", read: sums::read, seeds: sums::seeds },
    Target { name: "transfers", read: transfers::read, seeds: transfers::seeds },
    Target { name: "upgrade", read: upgrade::read, seeds: upgrade::seeds },
    Target { name: "notifications", read: notifications::read, seeds: notifications::seeds },
    Target { name: "user-input", read: user_input::read, seeds: user_input::seeds },
    Target { name: "web-users", read: web_users::read, seeds: web_users::seeds },
];

/// An example of an operation, with its cluster.
type Example = (Cluster, SubmitContext, Op);

static EXAMPLES: LazyLock<Vec<Example>> = LazyLock::new(all_examples);

/// The example that the first two bytes choose, and the others.
fn example(data: &[u8]) -> Option<(&'static Example, &[u8])> {
    let (number, rest) = data.split_first_chunk()?;
    Some((&EXAMPLES[usize::from(u16::from_le_bytes(*number)) % EXAMPLES.len()], rest))
}

/// All examples, each with the bytes that choose it.
fn examples() -> impl Iterator<Item = ([u8; 2], &'static Example)> {
    (0_u16..).map(u16::to_le_bytes).zip(EXAMPLES.iter())
}

/// Waits for something that must not hang.
fn run<T>(work: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> =
        LazyLock::new(|| Builder::new_current_thread().enable_all().build().expect("files can be opened"));
    RUNTIME.block_on(async { tokio::time::timeout(ANSWER_LIMIT, work).await.expect("nothing hangs") })
}
