//! A seeded model of an instance's backups, which knows the true content of each.
//!
//! `scenario` draws the actions and checks the promises. It runs on a [`Lab`]: `simulated` has the real engine and catalogue
//! over a model of a node and a repository, and `real` has daemons and restic.

mod real;
mod scenario;
mod simulated;

use std::collections::BTreeSet;

use uuid::Uuid;

/// The content of a disk: one byte, of which 0 is an empty disk.
type Content = u8;
/// The position of a cluster among those that were restored from one another.
type SiteId = usize;
/// The cluster that has the standby instances.
const FOLLOWER: SiteId = 1;

/// A user's command.
#[derive(Debug, Clone)]
enum Command {
    Add(String),
    Remove(String),
    Rename(String, String),
    /// Deletes the instance's disk, and recreates it.
    Recreate(String),
    /// An incremental generation with this retention, or a plain export.
    Export(String, Option<u32>),
    Upload(String, Uuid),
    Restore {
        name: String,
        from_remote: bool,
        id: Option<Uuid>,
    },
    Drill {
        name: String,
        id: Uuid,
        passes: bool,
    },
    Prune,
    Check {
        accepts_loss: bool,
    },
    TakeOver,
}

/// The reported status of an instance's backups.
#[derive(Debug, Default)]
struct Status {
    has_failed_drill: bool,
    has_failed_upload: bool,
    damaged: BTreeSet<Uuid>,
    is_superseded: bool,
}

/// The standby instances of [`FOLLOWER`], each named by the UUID of its source.
trait Follower {
    fn uuid(&mut self, site: SiteId, name: &str) -> Uuid;
    /// Submits an update or a creation, which chooses its backup now and waits.
    fn begin_update(&mut self, source: Uuid, name: &str);
    /// Lets that run, perhaps on a node that dies meanwhile. Returns whether it has succeeded.
    fn end_update(&mut self, kills_node: bool) -> bool;
    /// Returns the recorded backup, and the content that a copy of the disk gets.
    fn held(&mut self, source: Uuid) -> Option<(Uuid, Content)>;
    /// Promotes one without an update, removes it, and returns its content.
    fn promote(&mut self, source: Uuid) -> Content;
}

/// Clusters of one node that share a remote, which keeps one backup of each instance.
trait Lab: Follower {
    /// Returns what the command has said, or its error.
    fn run(&mut self, site: SiteId, command: &Command) -> Result<String, String>;
    fn write(&mut self, site: SiteId, name: &str, content: Content);
    fn read(&mut self, site: SiteId, name: &str) -> Content;
    fn local_backups(&mut self, site: SiteId) -> BTreeSet<Uuid>;
    fn remote_backups(&mut self) -> BTreeSet<Uuid>;
    fn status(&mut self, site: SiteId, name: &str) -> Status;
    /// Changes the data of a generation that has stored this content itself.
    fn damage(&mut self, site: SiteId, id: Uuid, content: Content);
    /// Deletes the record of a backup from the remote.
    fn lose(&mut self, id: Uuid);
    /// Makes the record of a backup unreadable, or with `None` all readable again.
    fn hide(&mut self, id: Option<Uuid>);
    fn restart_master(&mut self, site: SiteId);
    fn shift_clock(&mut self, site: SiteId, days: i64);
    fn save_configuration(&mut self, site: SiteId);
    /// Restores the saved configuration and all instances on a new host, and returns that site.
    fn restore_site(&mut self) -> SiteId;
    /// Uploads the newest generation as release 0.3.0 does, which knows no take-overs. Returns whether the site can play that.
    fn upload_blindly(&mut self, site: SiteId, name: &str) -> bool;
}

#[test]
fn no_good_backup_is_pruned_or_passed_over_and_no_evidence_is_forgotten() {
    let mut actions = BTreeSet::new();
    let [fixed, of_commit] = crate::seeds::halves(1, 120);
    for seed in fixed {
        actions.extend(scenario::run(&mut simulated::Simulated::new(), seed, 60));
    }
    assert_eq!(actions.len(), scenario::ACTION_COUNT, "only {actions:?}");
    for seed in of_commit {
        scenario::run(&mut simulated::Simulated::new(), seed, 60);
    }
}

/// A drill fails while the clock is a year ahead, and that backup is lost with the site.
#[test]
fn a_new_backup_can_disprove_the_failed_drill_of_a_lost_one_from_the_future() {
    scenario::run(&mut simulated::Simulated::new(), 3_287_701_430, 60);
}

mod long {
    use super::{real::Real, scenario};

    #[test]
    fn the_same_holds_on_real_daemons_and_restic() {
        if crate::offsite::vault::has_fuse() {
            scenario::run_each_once(&mut Real::new(), 1 + crate::seeds::of_commit());
        }
    }
}
