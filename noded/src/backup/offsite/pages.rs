//! Keeps long listings of remotes between their pages, so that all pages show one moment and restic runs only once.

use std::{
    collections::VecDeque,
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_core::{
    names::RemoteName,
    offsite::{Listing, Page, RemoteAccess, RemoteBackup},
};
use muster_host::lock;
use uuid::Uuid;

use crate::backup::{BackupError, Result};

/// So many fit into a message.
const BACKUPS_MAX: usize = 10_000;
const LISTINGS_MAX: usize = 8;
const LIFETIME: Duration = Duration::from_secs(600);

static LISTINGS: Mutex<VecDeque<Kept>> = Mutex::new(VecDeque::new());

struct Kept {
    id: Uuid,
    remote: RemoteName,
    listed: Instant,
    backups: Vec<RemoteBackup>,
}

impl Kept {
    /// Returns the backups from an offset on, and the token for the rest.
    fn page(&self, offset: usize, page: &Page) -> (Vec<RemoteBackup>, String) {
        let backups = Vec::from_iter(self.backups.iter().skip(offset).take(size(page)).cloned());
        let end = offset + backups.len();
        (backups, if end < self.backups.len() { format!("{}:{end}", self.id) } else { String::new() })
    }
}

fn size(page: &Page) -> usize {
    usize::try_from(page.size).unwrap_or(BACKUPS_MAX).min(BACKUPS_MAX)
}

/// Returns the first page of a listing, and keeps the listing if it has more.
pub(crate) fn first(listing: Listing, remote: &RemoteAccess, page: &Page) -> Listing {
    let mut listings = lock(&LISTINGS);
    listings.retain(|it| it.listed.elapsed() < LIFETIME);
    let kept = Kept {
        id: Uuid::new_v4(),
        remote: remote.name.clone(),
        listed: Instant::now(),
        backups: listing.backups,
    };
    let (backups, next_page) = kept.page(0, page);
    if !next_page.is_empty() {
        listings.push_front(kept);
        listings.truncate(LISTINGS_MAX);
    }
    Listing { backups, next_page, ..listing }
}

/// Returns the page that a token names.
pub(crate) fn next(remote: &RemoteAccess, page: &Page) -> Result<Listing> {
    let listings = lock(&LISTINGS);
    let find = || {
        let (id, offset) = page.token.split_once(':')?;
        let id = id.parse::<Uuid>().ok()?;
        let kept = listings
            .iter()
            .find(|it| it.id == id && it.remote == remote.name && it.listed.elapsed() < LIFETIME)?;
        Some(kept.page(offset.parse().ok()?, page))
    };
    let (backups, next_page) = find().ok_or_else(|| {
        BackupError::Refused("the page token is invalid or has expired: list the backups again".to_owned())
    })?;
    Ok(Listing { backups, next_page, ..Listing::default() })
}
