//! Lookup of this host's users and groups in the system's user database.

use std::{
    collections::BTreeMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_host::lock;

/// Longest line of the user database that is looked at, in bytes.
const PASSWD_BYTES_MAX: usize = 16 * 1024;
/// A group's entry lists all its members.
const GROUP_BYTES_MAX: usize = 1024 * 1024;

/// A name that was looked up is taken for so long: the database may be large, or on another host.
const NAME_AGE_MAX: Duration = Duration::from_secs(10);
/// Names that are remembered.
const NAMES_MAX: usize = 1000;

/// Names by ID, and when they were looked up.
type Names = Mutex<BTreeMap<u32, (Instant, String)>>;
static USERS: Names = Mutex::new(BTreeMap::new());
static GROUPS: Names = Mutex::new(BTreeMap::new());

/// The name of a user; one that has none is called by number.
pub(crate) fn login_name(uid: u32) -> String {
    cached(&USERS, uid, || known_name(uid).unwrap_or_else(|| format!("uid-{uid}")))
}

pub(crate) fn group_name(gid: u32) -> String {
    cached(&GROUPS, gid, || known_group(gid).unwrap_or_else(|| format!("gid-{gid}")))
}

fn cached(cache: &Names, id: u32, look_up: impl FnOnce() -> String) -> String {
    let recent = |(at, name): &(Instant, String)| (at.elapsed() < NAME_AGE_MAX).then(|| name.clone());
    if let Some(name) = lock(cache).get(&id).and_then(recent) {
        return name;
    }
    let name = look_up();
    let mut names = lock(cache);
    if names.len() >= NAMES_MAX {
        names.clear();
    }
    names.insert(id, (Instant::now(), name.clone()));
    name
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

fn known_group(gid: u32) -> Option<String> {
    let mut entry = std::mem::MaybeUninit::<libc::group>::uninit();
    let mut buffer = vec![0; GROUP_BYTES_MAX];
    let mut found = std::ptr::null_mut();
    // SAFETY: all pointers are to live buffers of the lengths given; `found` is checked before `entry` is read.
    let code = unsafe {
        libc::getgrgid_r(gid, entry.as_mut_ptr(), buffer.as_mut_ptr(), buffer.len(), &raw mut found)
    };
    if code != 0 || found.is_null() {
        return None;
    }
    // SAFETY: the call succeeded and found an entry, whose name points into `buffer`.
    let name = unsafe { std::ffi::CStr::from_ptr((*found).gr_name) };
    name.to_str().ok().map(str::to_owned)
}
