//! Lookup of this host's users in the system's user database.

use std::{
    collections::BTreeMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_host::lock;

/// Longest line of the user database that is looked at, in bytes.
const PASSWD_BYTES_MAX: usize = 16 * 1024;

/// A name that was looked up is taken for so long: the database may be large, or on another host.
const NAME_AGE_MAX: Duration = Duration::from_secs(10);
/// Names that are remembered.
const NAMES_MAX: usize = 1000;

/// Names by user id, and when they were looked up.
static NAMES: Mutex<BTreeMap<u32, (Instant, String)>> = Mutex::new(BTreeMap::new());

/// The name of a user; one that has none is called by number.
pub(crate) fn login_name(uid: u32) -> String {
    let recent = |(at, name): &(Instant, String)| (at.elapsed() < NAME_AGE_MAX).then(|| name.clone());
    if let Some(name) = lock(&NAMES).get(&uid).and_then(recent) {
        return name;
    }
    let name = known_name(uid).unwrap_or_else(|| format!("uid-{uid}"));
    let mut names = lock(&NAMES);
    if names.len() >= NAMES_MAX {
        names.clear();
    }
    names.insert(uid, (Instant::now(), name.clone()));
    name
}

/// How somebody is called who has logged in to a gateway: others may have the same name.
pub(crate) fn name_at_gateway(name: &str, gateway: &str) -> String {
    format!("{name} via {gateway}")
}

fn known_name(uid: u32) -> Option<String> {
    let mut entry = std::mem::MaybeUninit::<libc::passwd>::uninit();
    let mut buffer = vec![0; PASSWD_BYTES_MAX];
    let mut found = std::ptr::null_mut();
    // SAFETY: all pointers are to live buffers of the lengths given; `found` is checked before `entry` is read.
    let code = unsafe {
        libc::getpwuid_r(uid, entry.as_mut_ptr(), buffer.as_mut_ptr(), buffer.len(), &raw mut found)
    };
    if code != 0 || found.is_null() {
        return None;
    }
    // SAFETY: the call succeeded and found an entry, whose name points into `buffer`.
    let name = unsafe { std::ffi::CStr::from_ptr((*found).pw_name) };
    name.to_str().ok().map(str::to_owned)
}
