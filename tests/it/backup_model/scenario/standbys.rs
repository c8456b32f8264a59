//! The actions on standby instances, and their promises.

use uuid::Uuid;

use super::{Backup, Scenario, newest_good};

impl Scenario<'_> {
    /// Submits the update of the machine's standby instance. Returns its source, and the backup that it should choose.
    fn begin_update(&mut self) -> (Uuid, Option<Backup>) {
        let names = Vec::from_iter(self.site.machines.iter().map(|it| it.name.clone()));
        let sources = Vec::from_iter(names.iter().map(|name| self.lab.uuid(self.site.id, name)));
        // That of a removed instance would hold its name.
        for source in Vec::from_iter(self.standbys.keys().copied().filter(|it| !sources.contains(it))) {
            self.promote_source(source);
        }
        self.lab.begin_update(sources[self.index], &names[self.index]);
        let existing = self.lab.remote_backups();
        (sources[self.index], newest_good(&self.machine().uploaded, &existing).cloned())
    }

    /// Lets the update run, and returns whether it has succeeded.
    fn end_update(&mut self, source: Uuid, offered: Option<Backup>, kills_node: bool) -> bool {
        let (has_succeeded, before) = (self.lab.end_update(kills_node), self.standbys.remove(&source));
        let found = self.lab.held(source);
        self.trace.push(format!("  {has_succeeded}: from {before:?} and {offered:?} to {found:?}"));
        let after = before.iter().chain(&offered).find(|it| found == Some((it.id, it.content))).cloned();
        let is_absent = before.is_none() && found.is_none() && !has_succeeded;
        self.require(after.is_some() || is_absent, "a standby instance has no whole backup");
        if let (Some(before), Some(offered), Some(after)) = (&before, &offered, &after) {
            let is_own = self.machine().uploaded.iter().any(|it| it.id == before.id);
            self.require(!is_own || after.position >= before.position, "an update has gone back in time");
            // Only the remote can tell that a backup was a displaced site's.
            let is_behind = if is_own {
                before.position < offered.position
            } else {
                self.lab.remote_backups().contains(&before.id)
            };
            self.require(
                !(has_succeeded && is_behind) || after.id == offered.id,
                "an update has kept old data",
            );
        }
        self.standbys.extend(after.map(|it| (source, it)));
        has_succeeded
    }

    pub(super) fn follow(&mut self, kills_node: bool) -> Option<()> {
        if kills_node {
            self.back_up_and_upload();
        }
        let (source, offered) = self.begin_update();
        let must_succeed = offered.is_some() && !kills_node;
        let has_succeeded = self.end_update(source, offered, kills_node);
        self.require(has_succeeded || !must_succeed, "an update has failed");
        Some(())
    }

    pub(super) fn prune_during_update(&mut self) -> Option<()> {
        self.back_up_and_upload();
        let (source, offered) = self.begin_update();
        self.back_up_and_upload();
        self.prune();
        self.end_update(source, offered, false);
        Some(())
    }

    fn promote_source(&mut self, source: Uuid) -> Option<()> {
        let held = self.standbys.remove(&source)?;
        let content = self.lab.promote(source);
        self.require(content == held.content, "a promoted instance has other data than its backup");
        Some(())
    }

    pub(super) fn promote(&mut self) -> Option<()> {
        self.follow(true);
        let source = self.lab.uuid(self.site.id, &self.site.machines[self.index].name);
        self.promote_source(source)
    }
}
