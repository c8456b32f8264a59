//! Clusters of real daemons, with restic.

use std::{collections::BTreeSet, fs, os::unix::fs::FileExt, path::PathBuf};

use uuid::Uuid;

use super::{Command, Content, FOLLOWER, Follower, Lab, SiteId, Status};
use crate::{
    backups::{disk_files, disks, list, settle},
    harness::cluster::Cluster,
    offsite::vault::{KEEP_ONE, Vault, restart_master},
};

const CHUNK: usize = 1 << 16;

pub(super) struct Real {
    sites: Vec<Cluster>,
    vault: Vault,
    /// The files of the records that are hidden, with their content.
    hidden: Vec<(PathBuf, Vec<u8>)>,
    /// The job of the update that waits.
    update: Option<u64>,
}

impl Real {
    pub(super) fn new() -> Self {
        let cluster = Cluster::up(1);
        let vault = Vault::new().add(&cluster, KEEP_ONE);
        cluster.ok("cluster watcher pause 1d");
        let follower = Cluster::up(1);
        crate::standby::add_remote(&vault, &follower);
        follower.ok("cluster watcher pause 1d");
        follower.ok("backup standby follow vault");
        Real { sites: vec![cluster, follower], vault, hidden: Vec::new(), update: None }
    }

    /// Returns the name and the backup of a source's standby instance.
    fn standby(&self, source: Uuid) -> Option<(String, Uuid)> {
        let rows = list(&self.sites[FOLLOWER], "backup standby list", "source_uuid,name,id");
        let (name, id) =
            rows.split(' ').find_map(|row| row.strip_prefix(&format!("{source}:")))?.split_once(':')?;
        Some((name.to_owned(), id.parse().unwrap()))
    }

    /// Lists the IDs or the files of the records that have these tags too.
    fn records(&self, tags: &str, query: &str) -> Vec<String> {
        let line =
            format!("restic --no-lock snapshots --json --tag kind=record{tags} | jq -r '.[] | {query}'");
        self.vault.sh(&self.sites[0], &line).exits(0).stdout.lines().map(str::to_owned).collect()
    }

    fn record_files(&self, id: Uuid) -> Vec<PathBuf> {
        let names = self.records(&format!(",id={id}"), ".id");
        names.iter().map(|name| self.vault.safe.path().join("repo/snapshots").join(name)).collect()
    }

    fn clear_caches(&self) {
        // A site that has not used the remote yet has no cache.
        let caches = self.sites.iter().map(|cluster| cluster.node_dir(1).join("state/restic/cache"));
        for cache in caches.filter(|it| it.exists()) {
            fs::remove_dir_all(cache).unwrap();
        }
    }
}

impl Lab for Real {
    fn run(&mut self, site: SiteId, command: &Command) -> Result<String, String> {
        let cluster = &self.sites[site];
        let line = match command {
            Command::Add(name) => {
                format!("instance add -t file -n node1 -s 1M -o none --no-nics --no-start {name}")
            }
            Command::Remove(name) => format!("instance remove -f {name}"),
            Command::Rename(old, new) => format!("instance rename {old} {new}"),
            Command::Recreate(name) => {
                fs::remove_file(&disk_files(cluster, name)[0]).unwrap();
                format!("instance recreate-disks {name}")
            }
            Command::Export(name, None) => format!("backup export -n node1 {name}"),
            Command::Export(name, Some(keep)) => {
                format!("backup export -n node1 --incremental --keep {keep} {name}")
            }
            Command::Upload(name, id) => format!("backup upload --remote vault --id {id} {name}"),
            Command::Restore { name, from_remote, id } => {
                let remote = if *from_remote { "--remote vault" } else { "" };
                let id = id.map(|id| format!("--id {id}")).unwrap_or_default();
                format!("backup restore -f {remote} {id} {name}")
            }
            Command::Drill { name, id, passes } => {
                cluster.script(1, "backup-drill.d", "10-database", &passes.to_string());
                format!("backup drill --id {id} {name}")
            }
            Command::Prune => "backup remote prune vault".to_owned(),
            Command::Check { accepts_loss: false } => "backup remote check vault".to_owned(),
            Command::Check { accepts_loss: true } => "backup remote check --accept-loss vault".to_owned(),
            Command::TakeOver => "backup remote take-over -f vault".to_owned(),
        };
        let output = cluster.gnt(&line);
        if output.status.success() { Ok(output.stderr) } else { Err(output.stderr) }
    }

    fn write(&mut self, site: SiteId, name: &str, content: Content) {
        let file = fs::File::options().write(true).open(&disk_files(&self.sites[site], name)[0]).unwrap();
        file.write_all_at(&vec![content; CHUNK], 0).unwrap();
    }

    fn read(&mut self, site: SiteId, name: &str) -> Content {
        disks(&self.sites[site], name)[0][0]
    }

    fn local_backups(&mut self, site: SiteId) -> BTreeSet<Uuid> {
        self.sites[site].exports().iter().map(|it| it.uuid.parse().unwrap()).collect()
    }

    fn remote_backups(&mut self) -> BTreeSet<Uuid> {
        self.records("", r#".tags[] | select(startswith("id="))[3:]"#)
            .iter()
            .map(|id| id.parse().unwrap())
            .collect()
    }

    fn status(&mut self, site: SiteId, name: &str) -> Status {
        let cluster = &self.sites[site];
        let tasks = list(cluster, "backup status", "task,instance,status");
        let exports = cluster.exports();
        let damaged = exports.iter().filter(|it| it.owner() == name && it.state == "damaged");
        Status {
            has_failed_drill: tasks.contains(&format!("drill:{name}:failed")),
            has_failed_upload: tasks.contains(&format!("upload:{name}:failed")),
            damaged: damaged.map(|it| it.uuid.parse().unwrap()).collect(),
            is_superseded: cluster.gnt("cluster verify").stdout.contains("has taken it over"),
        }
    }

    fn damage(&mut self, site: SiteId, id: Uuid, content: Content) {
        let export = self.sites[site].exports().into_iter().find(|it| it.uuid == id.to_string()).unwrap();
        let path = format!("{}/{}.sda.qcow2", export.path, export.generation.unwrap().name);
        let image = fs::read(&path).unwrap();
        let chunk = image.chunks(CHUNK).position(|chunk| chunk.iter().all(|byte| *byte == content)).unwrap();
        let file = fs::File::options().write(true).open(path).unwrap();
        file.write_all_at(b"rotten", u64::try_from(chunk * CHUNK).unwrap()).unwrap();
    }

    fn lose(&mut self, id: Uuid) {
        self.record_files(id).iter().for_each(|file| fs::remove_file(file).unwrap());
    }

    fn hide(&mut self, id: Option<Uuid>) {
        let replace = |file: &PathBuf, content: &[u8]| {
            fs::remove_file(file).and_then(|()| fs::write(file, content)).unwrap()
        };
        self.hidden.drain(..).for_each(|(file, content)| replace(&file, &content));
        for file in id.into_iter().flat_map(|id| self.record_files(id)).collect::<Vec<_>>() {
            let content = fs::read(&file).unwrap();
            replace(&file, &content[..100]);
            self.hidden.push((file, content));
        }
        self.clear_caches();
    }

    fn restart_master(&mut self, site: SiteId) {
        restart_master(&self.sites[site]);
    }

    /// The daemons use the host's clock, so only the simulated lab has others.
    fn shift_clock(&mut self, _site: SiteId, _days: i64) {}

    fn save_configuration(&mut self, site: SiteId) {
        self.sites[site].ok("backup remote save-config vault");
    }

    fn restore_site(&mut self) -> SiteId {
        let cluster = Cluster::bare(1);
        self.vault.restore_configuration(&cluster);
        cluster.ok("cluster watcher pause 1d");
        cluster.ok("backup restore-site vault");
        self.sites.push(cluster);
        self.sites.len() - 1
    }

    fn upload_blindly(&mut self, site: SiteId, name: &str) -> bool {
        // Without the claim, the site takes itself for the writer.
        let claims = self.records(",name=this-remote-was-taken-over", ".id");
        let directory = self.vault.safe.path();
        let paths = |id: &String| (directory.join("repo/snapshots").join(id), directory.join(id));
        claims.iter().map(paths).for_each(|(inside, outside)| fs::rename(inside, outside).unwrap());
        self.sites[site].ok(&format!("backup upload --remote vault {name}"));
        claims.iter().map(paths).for_each(|(inside, outside)| fs::rename(outside, inside).unwrap());
        true
    }
}

impl Follower for Real {
    fn uuid(&mut self, site: SiteId, name: &str) -> Uuid {
        self.sites[site].instance(name).uuid.parse().unwrap()
    }

    fn begin_update(&mut self, source: Uuid, name: &str) {
        let (cluster, name) =
            (&self.sites[FOLLOWER], self.standby(source).map_or(name.to_owned(), |it| it.0));
        cluster.ok("cluster queue pause");
        let submitted = cluster.gnt(&format!("backup standby update --submit --source {source} {name}"));
        self.update = submitted.status.success().then(|| submitted.job());
    }

    fn end_update(&mut self, kills_node: bool) -> bool {
        let cluster = &self.sites[FOLLOWER];
        cluster.ok("cluster queue resume");
        for verb in ["kill", "start"].into_iter().filter(|_| kills_node) {
            cluster.devcluster(&[verb, "node1"]).exits(0);
        }
        self.update.take().is_some_and(|job| settle(cluster, job))
    }

    fn held(&mut self, source: Uuid) -> Option<(Uuid, Content)> {
        let (name, id) = self.standby(source)?;
        self.sites[FOLLOWER].ok(&format!("instance clone --no-start {name} copy"));
        let content = self.read(FOLLOWER, "copy");
        self.sites[FOLLOWER].ok("instance remove -f copy");
        Some((id, content))
    }

    fn promote(&mut self, source: Uuid) -> Content {
        let (name, _) = self.standby(source).unwrap();
        self.sites[FOLLOWER].ok(&format!("backup promote --source-is-stopped --no-update {name}"));
        let content = self.read(FOLLOWER, &name);
        self.run(FOLLOWER, &Command::Remove(name)).unwrap();
        content
    }
}
