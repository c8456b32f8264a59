//! The actions of the model, and the promises that it checks.

mod standbys;

use std::collections::{BTreeMap, BTreeSet};

use muster_tests::sim::Random;
use uuid::Uuid;

use super::{Command, Content, Lab, SiteId};

#[derive(Debug, Clone)]
struct Backup {
    id: Uuid,
    content: Content,
    /// Its place in the true history.
    position: usize,
    is_generation: bool,
    /// Whether it is neither damaged nor of a recreated disk that is still empty.
    is_good: bool,
}

#[derive(Debug, Clone, Default)]
struct Machine {
    name: String,
    content: Content,
    /// From the oldest. Those that Muster has deleted stay listed.
    local: Vec<Backup>,
    /// The uploads of its lineage, from the oldest.
    uploaded: Vec<Backup>,
    /// The position of the newest backup that has failed a drill, until that or a newer one passes.
    failed_drill: Option<usize>,
    damaged: BTreeSet<Uuid>,
}

#[derive(Debug, Clone)]
struct Site {
    id: SiteId,
    machines: Vec<Machine>,
}

struct Scenario<'a> {
    lab: &'a mut dyn Lab,
    random: Random,
    /// The writer of the remote, and the one that it has displaced.
    site: Site,
    old_site: Option<Site>,
    /// The backup that each standby instance holds, by the UUID of its source.
    standbys: BTreeMap<Uuid, Backup>,
    /// The machine on which the present action works.
    index: usize,
    /// Numbers contents, backups and names.
    counter: usize,
    trace: Vec<String>,
}

type Action = (&'static str, u64, fn(&mut Scenario<'_>) -> Option<()>);

pub(super) const ACTION_COUNT: usize = 21;
/// Each with its weight. One returns `None` if it does not apply.
const ACTIONS: [Action; ACTION_COUNT] = [
    ("back up", 8, |it| it.write_and_back_up(false).map(drop)),
    ("export plainly", 2, |it| it.write_and_back_up(true).map(drop)),
    ("upload", 8, |it| it.upload_any()),
    ("prune", 4, |it| it.prune()),
    ("restore", 4, |it| it.restore(false)),
    ("restore from the remote", 5, |it| it.restore(true)),
    ("rename", 1, |it| it.rename()),
    ("reuse the name", 1, |it| it.reuse_name()),
    ("recreate the disk", 2, |it| it.recreate()),
    ("damage", 2, |it| it.damage()),
    ("drill", 3, |it| it.drill()),
    ("fail a read", 2, |it| it.fail_read()),
    ("lose an upload", 1, |it| it.lose_upload()),
    ("shift the clock", 3, |it| it.shift_clock()),
    ("update the standby instance", 5, |it| it.follow(false)),
    ("kill its update", 2, |it| it.follow(true)),
    ("prune during its update", 2, |it| it.prune_during_update()),
    ("promote it", 1, |it| it.promote()),
    ("lose the site", 1, |it| it.lose_site()),
    ("write from the old site", 3, |it| it.old_site_writes()),
    ("reverse the take-over", 1, |it| it.reverse()),
];

fn newest_good<'a>(all: &'a [Backup], existing: &BTreeSet<Uuid>) -> Option<&'a Backup> {
    all.iter().rfind(|it| it.is_good && existing.contains(&it.id))
}

impl<'a> Scenario<'a> {
    fn new(lab: &'a mut dyn Lab, seed: u64) -> Self {
        let (site, trace) = (Site { id: 0, machines: Vec::new() }, vec![format!("seed {seed}")]);
        let mut scenario = Scenario {
            lab,
            random: Random::new(seed),
            site,
            old_site: None,
            standbys: BTreeMap::new(),
            index: 0,
            counter: 0,
            trace,
        };
        for (index, name) in ["web", "db"].into_iter().enumerate() {
            scenario.must(Command::Add(name.to_owned()));
            scenario.site.machines.push(Machine { name: name.to_owned(), ..Machine::default() });
            scenario.index = index;
            scenario.back_up_and_upload();
        }
        scenario
    }

    #[track_caller]
    fn require(&self, holds: bool, promise: &str) {
        assert!(
            holds,
            "{promise}\n{}\n{:?}",
            self.trace.join("\n"),
            self.site.machines[self.index.min(self.site.machines.len() - 1)]
        );
    }

    fn run_at(&mut self, site: SiteId, command: &Command) -> Result<String, String> {
        let result = self.lab.run(site, command);
        self.trace.push(format!("  site {site}: {command:?}: {result:?}"));
        result
    }

    fn run(&mut self, command: Command) -> Result<String, String> {
        self.run_at(self.site.id, &command)
    }

    #[track_caller]
    fn must(&mut self, command: Command) {
        let result = self.run(command);
        assert!(result.is_ok(), "a command has failed\n{}", self.trace.join("\n"));
    }

    fn machine(&mut self) -> &mut Machine {
        &mut self.site.machines[self.index]
    }

    fn name(&self) -> String {
        self.site.machines[self.index].name.clone()
    }

    fn next(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }

    fn write(&mut self) {
        let (content, name) = (Content::try_from(self.next() % 255 + 1).unwrap(), self.name());
        self.lab.write(self.site.id, &name, content);
        self.machine().content = content;
    }

    /// Makes a backup, and checks what its retention has deleted.
    fn back_up(&mut self, keep: Option<u32>) -> Backup {
        let before = self.lab.local_backups(self.site.id);
        self.must(Command::Export(self.name(), keep));
        let after = self.lab.local_backups(self.site.id);
        let (content, position) = (self.machine().content, self.next());
        let id = *after.difference(&before).next().expect("a backup is listed");
        let backup = Backup { id, content, position, is_generation: keep.is_some(), is_good: content != 0 };
        self.machine().local.push(backup.clone());
        for machine in &self.site.machines {
            let newest = newest_good(&machine.local, &(&before | &after));
            self.require(
                newest.is_none_or(|it| after.contains(&it.id)),
                "a retention has deleted the newest good backup",
            );
        }
        backup
    }

    fn write_and_back_up(&mut self, is_plain: bool) -> Option<Backup> {
        self.write();
        let keep = (!is_plain).then(|| u32::try_from(self.random.range(1, 3)).unwrap());
        Some(self.back_up(keep))
    }

    fn upload(&mut self, backup: Backup) {
        self.must(Command::Upload(self.name(), backup.id));
        let uploaded = &mut self.machine().uploaded;
        uploaded.push(backup);
        uploaded.sort_by_key(|it| it.position);
    }

    fn back_up_and_upload(&mut self) -> Backup {
        let backup = self.write_and_back_up(false).unwrap();
        self.upload(backup.clone());
        backup
    }

    /// Picks one of the instance's intact generations.
    fn any_generation(&mut self) -> Option<Backup> {
        let existing = self.lab.local_backups(self.site.id);
        let machine = &self.site.machines[self.index];
        let is_usable =
            |it: &&Backup| it.is_generation && existing.contains(&it.id) && !machine.damaged.contains(&it.id);
        let all = Vec::from_iter(machine.local.iter().filter(is_usable));
        (!all.is_empty()).then(|| (*self.random.pick(&all)).clone())
    }

    /// Generations are uploaded in any order, as a backlog is.
    fn upload_any(&mut self) -> Option<()> {
        let backup = self.any_generation()?;
        self.upload(backup);
        Some(())
    }

    /// Prunes from any site, and checks what is left of the writer's lineage.
    fn prune_at(&mut self, site: SiteId) -> Result<String, String> {
        let before = self.lab.remote_backups();
        let result = self.run_at(site, &Command::Prune);
        let after = self.lab.remote_backups();
        for machine in &self.site.machines {
            let newest = newest_good(&machine.uploaded, &before);
            self.require(
                newest.is_none_or(|it| after.contains(&it.id)),
                "a prune has deleted the newest good backup",
            );
        }
        result
    }

    fn prune(&mut self) -> Option<()> {
        let result = self.prune_at(self.site.id);
        self.require(result.is_ok(), "the writer cannot prune");
        Some(())
    }

    fn restore(&mut self, from_remote: bool) -> Option<()> {
        let existing =
            if from_remote { self.lab.remote_backups() } else { self.lab.local_backups(self.site.id) };
        let machine = self.machine().clone();
        let all = if from_remote { &machine.uploaded } else { &machine.local };
        if all.is_empty() {
            let result = self.run(Command::Restore { name: machine.name, from_remote, id: None });
            self.require(result.is_err(), "a restore has taken a backup of another instance or site");
            return Some(());
        }
        let expected = newest_good(all, &existing)?;
        let restore = |id| Command::Restore { name: machine.name.clone(), from_remote, id };
        let mut result = self.run(restore(None));
        let is_newer = |it: &&Backup| it.position > expected.position && it.content != 0;
        if result.as_ref().is_err_and(|why| why.contains(&format!("specify --id={}", expected.id))) {
            // Only its local copy tells that an upload is blank.
            let local = self.lab.local_backups(self.site.id);
            let may_be_newer = |it: &Backup| it.position > expected.position && !local.contains(&it.id);
            let has_newer = machine.local.iter().any(|it| is_newer(&it))
                || machine.uploaded.iter().any(|it| is_newer(&it) || may_be_newer(it));
            self.require(has_newer, "a restore has refused the newest backup");
            result = self.run(restore(Some(expected.id)));
        } else {
            let local = self.lab.local_backups(self.site.id);
            let has_newer = machine.local.iter().filter(is_newer).any(|it| local.contains(&it.id));
            self.require(!has_newer, "a restore has taken an older backup that was not named");
        }
        let content = self.lab.read(self.site.id, &machine.name);
        self.require(
            result.is_ok() && content == expected.content,
            &format!("a restore gives {content}, not {expected:?}"),
        );
        let has_passed_over =
            all.iter().any(|it| it.position > expected.position && existing.contains(&it.id));
        self.require(
            !has_passed_over || result.unwrap().contains("is newer"),
            "a restore has not named a newer backup",
        );
        self.machine().content = content;
        Some(())
    }

    fn rename(&mut self) -> Option<()> {
        let new = format!("vm{}", self.next());
        self.must(Command::Rename(self.name(), new.clone()));
        self.machine().name = new;
        Some(())
    }

    fn reuse_name(&mut self) -> Option<()> {
        let name = self.name();
        self.must(Command::Remove(name.clone()));
        self.must(Command::Add(name.clone()));
        *self.machine() = Machine { name, ..Machine::default() };
        self.write();
        Some(())
    }

    /// The next backup and its upload follow at once, as after a node's death.
    fn recreate(&mut self) -> Option<()> {
        self.must(Command::Recreate(self.name()));
        self.machine().content = 0;
        let keep = self.random.permille(800).then_some(1);
        let blank = self.back_up(keep);
        if blank.is_generation {
            self.upload(blank);
            self.prune();
        }
        self.restore(false);
        Some(())
    }

    /// A read finds the damage, and the next backup has the same content.
    fn damage(&mut self) -> Option<()> {
        self.write();
        let backup = self.back_up(Some(2));
        self.lab.damage(self.site.id, backup.id, backup.content);
        let name = self.name();
        let read = match self.random.below(3) {
            0 => Command::Upload(name, backup.id),
            1 => Command::Restore { name, from_remote: false, id: None },
            _ => {
                self.machine().failed_drill = Some(backup.position);
                Command::Drill { name, id: backup.id, passes: true }
            }
        };
        let result = self.run(read);
        self.require(result.is_err(), "damage has gone unnoticed");
        self.machine().local.last_mut().unwrap().is_good = false;
        self.machine().damaged.insert(backup.id);
        self.check_status();
        if self.random.permille(700) {
            self.back_up(Some(1));
        }
        self.restore(false);
        Some(())
    }

    fn drill(&mut self) -> Option<()> {
        let backup = self.any_generation()?;
        let passes = self.machine().failed_drill.is_some() || self.random.permille(300);
        let result = self.run(Command::Drill { name: self.name(), id: backup.id, passes });
        self.require(result.is_ok() == passes, "a drill has the wrong result");
        let failed = &mut self.machine().failed_drill;
        *failed = if passes {
            failed.filter(|it| *it > backup.position)
        } else {
            (*failed).max(Some(backup.position))
        };
        self.lab.restart_master(self.site.id);
        Some(())
    }

    fn fail_read(&mut self) -> Option<()> {
        let newest = self.back_up_and_upload();
        self.write();
        let before = self.lab.remote_backups();
        self.lab.hide(Some(newest.id));
        let pruned = self.run(Command::Prune);
        let restored = self.run(Command::Restore { name: self.name(), from_remote: true, id: None });
        self.lab.hide(None);
        let is_whole = self.lab.remote_backups() == before;
        self.require(pruned.is_err() && is_whole, "a prune has trusted an incomplete listing");
        self.require(
            restored.is_err_and(|why| why.contains("cannot be read")),
            "a restore has skipped an unreadable backup",
        );
        Some(())
    }

    fn lose_upload(&mut self) -> Option<()> {
        let newest = self.back_up_and_upload();
        self.lab.lose(newest.id);
        let command =
            if self.random.permille(500) { Command::Prune } else { Command::Check { accepts_loss: false } };
        let result = self.run(command);
        self.require(result.is_err(), "a lost upload has gone unnoticed");
        self.lab.restart_master(self.site.id);
        let status = self.lab.status(self.site.id, &self.name());
        self.require(status.has_failed_upload, "the status of a lost upload is ok");
        let accepts_loss = self.random.permille(500);
        if !accepts_loss {
            self.upload(newest);
        }
        self.must(Command::Check { accepts_loss });
        Some(())
    }

    fn shift_clock(&mut self) -> Option<()> {
        let days = *self.random.pick(&[-400, -1, 1, 8, 400]);
        self.lab.shift_clock(self.site.id, days);
        Some(())
    }

    /// The last upload is newer than the saved configuration.
    fn lose_site(&mut self) -> Option<()> {
        let existing = self.lab.remote_backups();
        for machine in &self.site.machines {
            newest_good(&machine.uploaded, &existing)?;
        }
        self.lab.save_configuration(self.site.id);
        self.back_up_and_upload();
        let existing = self.lab.remote_backups();
        let mut site = Site { id: self.lab.restore_site(), ..self.site.clone() };
        for machine in &mut site.machines {
            machine.content = newest_good(&machine.uploaded, &existing).unwrap().content;
            machine.local.clear();
            machine.damaged.clear();
            let content = self.lab.read(site.id, &machine.name);
            self.require(
                content == machine.content,
                "the restore of a site has not taken the newest good backup",
            );
        }
        self.old_site = Some(std::mem::replace(&mut self.site, site));
        // The old site's uploads between the restore and the take-over are not part of the new one's lineage.
        if self.random.permille(500) {
            self.as_old_site(|it| {
                it.back_up_and_upload();
            });
        }
        self.must(Command::TakeOver);
        Some(())
    }

    fn as_old_site<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> Option<T> {
        std::mem::swap(&mut self.site, self.old_site.as_mut()?);
        let result = action(self);
        std::mem::swap(&mut self.site, self.old_site.as_mut()?);
        Some(result)
    }

    fn old_site_writes(&mut self) -> Option<()> {
        let (site, name, backup) =
            self.as_old_site(|it| (it.site.id, it.name(), it.write_and_back_up(false).unwrap()))?;
        if self.random.permille(500) && self.lab.upload_blindly(site, &name) {
            self.old_site.as_mut()?.machines[self.index].uploaded.push(backup.clone());
        }
        let uploaded = self.run_at(site, &Command::Upload(name.clone(), backup.id));
        let pruned = self.prune_at(site);
        self.require(
            uploaded.is_err() && pruned.is_err(),
            "a site that has lost the remote still writes to it",
        );
        let status = self.lab.status(site, &name);
        self.require(status.is_superseded, "a site that has lost the remote does not say so");
        self.restore(true);
        Some(())
    }

    fn reverse(&mut self) -> Option<()> {
        std::mem::swap(&mut self.site, self.old_site.as_mut()?);
        self.old_site = None;
        self.must(Command::TakeOver);
        // The other site's retention may have deleted what this one has uploaded.
        self.must(Command::Check { accepts_loss: true });
        self.restore(true);
        for index in 0..self.site.machines.len() {
            self.index = index;
            self.back_up_and_upload();
        }
        Some(())
    }

    fn check_status(&mut self) {
        let machine = self.machine().clone();
        let status = self.lab.status(self.site.id, &machine.name);
        let damaged = &machine.damaged & &self.lab.local_backups(self.site.id);
        self.require(
            status.has_failed_drill == machine.failed_drill.is_some(),
            "the status of the drill is wrong",
        );
        self.require(status.damaged == damaged, "the status of the checksums is wrong");
    }

    fn act(&mut self, (name, _, action): Action) -> Option<&'static str> {
        self.index = self.random.index(self.site.machines.len());
        self.trace.push(format!("{name}: {}", self.name()));
        action(self)?;
        self.check_status();
        Some(name)
    }
}

/// Runs so many random actions, and returns the names of those that have applied.
pub(super) fn run(lab: &mut dyn Lab, seed: u64, steps: usize) -> BTreeSet<&'static str> {
    let mut scenario = Scenario::new(lab, seed);
    let weighted = Vec::from_iter(ACTIONS.iter().flat_map(|action| (0..action.1).map(move |_| *action)));
    let mut applied = BTreeSet::new();
    for _ in 0..steps {
        let action = *scenario.random.pick(&weighted);
        applied.extend(scenario.act(action));
    }
    applied
}

/// Runs each action once: those of one site in a random order, and then those of the second.
pub(super) fn run_each_once(lab: &mut dyn Lab, seed: u64) {
    let mut scenario = Scenario::new(lab, seed);
    let (own, of_two_sites) = ACTIONS.split_at(ACTIONS.len() - 3);
    let mut own = own.to_vec();
    while !own.is_empty() {
        let action = own.swap_remove(scenario.random.index(own.len()));
        scenario.act(action);
    }
    for index in 0..scenario.site.machines.len() {
        scenario.index = index;
        scenario.back_up_and_upload();
    }
    for action in of_two_sites {
        assert!(scenario.act(*action).is_some(), "{}", scenario.trace.join("\n"));
        scenario.follow(false);
    }
}
