//! The real engine, operations and catalogue, over a model of a node's volumes and backups and of a repository.

mod standbys;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use muster_core::{
    backup_health::{evidence, tasks},
    calls::{
        BackupCall, BackupImage, Call, CallAnswer, CopyEndpoint, MasterCall, NodeCall, OffsiteCall, Output,
        RemoteTask,
    },
    disk_template::DiskTemplate,
    engine::{Effect, Engine, Input, LogEntry, Now, Outcome, Stored, Submission},
    hooks::{HookResult, NodeAnswer, NodeReport},
    model::{
        Cluster, Instance,
        backup::{DAY_MS, Record},
    },
    names::{GenerationName, InstanceName},
    offsite::{Catalog, Kind, Label, Segments, Selection, SnapshotId, TaskKind},
    ops::{self, BackupChoice, Inquiry, Op, RemoteSettings, SubmitContext, examples},
};
use serde_json::json;
use uuid::Uuid;

use super::{Command, Content, Lab, SiteId, Status};

#[derive(Debug, Clone, Default)]
struct StoredGeneration {
    content: Content,
    parent: Option<GenerationName>,
    manifest: String,
    is_damaged: bool,
}

struct Site {
    engine: Engine,
    now_ms: u64,
    volumes: BTreeMap<Uuid, Content>,
    plain: BTreeMap<Uuid, Content>,
    generations: BTreeMap<GenerationName, StoredGeneration>,
    /// The directories in which a read has found damage.
    suspects: BTreeSet<Uuid>,
}

struct Snapshot {
    tags: String,
    content: Content,
    record: String,
}

#[derive(Default)]
struct Repository {
    snapshots: BTreeMap<SnapshotId, Snapshot>,
    hidden: BTreeSet<SnapshotId>,
    count: u32,
}

impl Repository {
    fn add(&mut self, tags: String, content: Content, record: String) -> SnapshotId {
        self.count += 1;
        let id = SnapshotId::try_from(format!("{:08x}", self.count)).unwrap();
        self.snapshots.insert(id.clone(), Snapshot { tags, content, record });
        id
    }

    fn add_backup(&mut self, label: &Label, generation: &StoredGeneration) {
        let data = self.add(label.tags(&Kind::Data), generation.content, String::new());
        let record = Record::write(
            &generation.manifest,
            vec![Segments { count: 0, sha256: standbys::digest(generation.content), owner: None }],
        )
        .unwrap();
        self.add(label.tags(&Kind::Record(data)), 0, record);
    }

    fn catalog(&self) -> Catalog {
        let readable = self.snapshots.iter().filter(|(id, _)| !self.hidden.contains(id));
        let listed = readable.map(|(id, it)| json!({ "id": id, "tags": Vec::from_iter(it.tags.split(',')) }));
        Catalog::parse(&json!(Vec::from_iter(listed)).to_string()).unwrap()
    }

    fn records_of(&self, id: Uuid) -> Vec<SnapshotId> {
        self.catalog().backups.into_iter().filter(|it| it.label.id == id).map(|it| it.snapshot).collect()
    }
}

pub(super) struct Simulated {
    sites: Vec<Site>,
    repository: Repository,
    saved: Option<Cluster>,
    jobs: u64,
    fails_drill: bool,
    follower: standbys::Node,
}

fn instance_name(name: &str) -> InstanceName {
    InstanceName::parse(name).unwrap()
}

impl Site {
    fn new(cluster: Cluster, now_ms: u64) -> Self {
        let engine = Engine::new(cluster.master.clone(), Some(cluster));
        let (volumes, plain, generations, suspects) = Default::default();
        Site { engine, now_ms, volumes, plain, generations, suspects }
    }

    fn cluster(&self) -> &Cluster {
        self.engine.cluster().unwrap()
    }

    fn instance(&self, name: &str) -> &Instance {
        &self.cluster().instances[&instance_name(name)]
    }

    fn read_generation(
        &mut self,
        directory: Uuid,
        name: &GenerationName,
    ) -> Result<StoredGeneration, String> {
        let generation = self.generations[name].clone();
        if generation.is_damaged {
            self.suspects.insert(directory);
            return Err(format!("cannot use {name}, {}", evidence::FILE_DAMAGED));
        }
        Ok(generation)
    }
}

impl Simulated {
    pub(super) fn new() -> Self {
        let sites = vec![Site::new(examples::new_cluster(), examples::context().now_ms)];
        let (repository, follower) = Default::default();
        let mut lab = Simulated { sites, repository, saved: None, jobs: 0, fails_drill: false, follower };
        let mut add = examples::remote_add();
        let [keep_daily, keep_weekly, keep_monthly] = [Some(0); 3];
        add.settings = RemoteSettings {
            node: None,
            keep_last: Some(1),
            keep_daily,
            keep_weekly,
            keep_monthly,
            ..add.settings
        };
        lab.submit(0, add.into()).unwrap();
        lab.add_follower();
        lab
    }

    /// Reads the remote as admission does.
    fn admit(&mut self, site: SiteId, op: &mut Op) -> Result<(), String> {
        let cluster = self.sites[site].cluster();
        op.write_out_names(cluster);
        if let Some(Inquiry::RemoteBackup(source, purpose)) = op.inquiry(cluster) {
            let remote = &cluster.offsite.remotes[&examples::remote_name()];
            let holder = cluster.instances.get(&instance_name(&source.export)).map(|it| it.uuid);
            let selection = Selection { follows_owners: true, ..Selection::named(&source.export, holder) };
            let listing = self.repository.catalog().list(&selection, self.repository.hidden.len());
            let (backup, listed) =
                source.choose(cluster, remote, &listing, purpose).map_err(|why| why.message)?;
            source.accept(
                cluster,
                backup,
                listed,
                &self.repository.snapshots[&backup.snapshot].record,
                remote,
            )?;
        }
        Ok(())
    }

    fn submit(&mut self, site: SiteId, mut op: Op) -> Result<String, String> {
        self.admit(site, &mut op)?;
        self.run_admitted(site, op)
    }

    fn run_admitted(&mut self, site: SiteId, op: Op) -> Result<String, String> {
        self.jobs += 1;
        self.sites[site].now_ms += 60_000;
        let (id, now_ms) = (self.jobs, self.sites[site].now_ms);
        let context = SubmitContext {
            seed: Uuid::new_v5(&Uuid::nil(), &id.to_be_bytes()),
            now_ms,
            ..examples::context()
        };
        let mut inputs =
            VecDeque::from([Input::Submit(Box::new(Submission { context, ..Submission::example(id, op) }))]);
        while let Some(input) = inputs.pop_front() {
            for effect in self.sites[site].engine.handle(input, Now { wall_ms: now_ms, mono_ms: id }).effects
            {
                if let Effect::RunHooks(call) = effect {
                    let answer = NodeAnswer::Answered(HookResult::default());
                    inputs.push_back(Input::HooksAnswered(
                        call.id,
                        NodeReport { node: call.node, answer, duration_ms: 0 },
                    ));
                } else if let Effect::Execute { id, call } = effect {
                    let answer = self.execute(site, &call).map_or_else(CallAnswer::Failed, CallAnswer::Done);
                    inputs.push_back(Input::CallAnswered(id, answer));
                }
            }
        }
        let job = self.sites[site].engine.job(id).unwrap();
        let lines = job.log.iter().filter_map(|line| {
            if let LogEntry::Text(text) = &line.entry { Some(text.as_str()) } else { None }
        });
        match job.phase.outcome().expect("the job has ended") {
            Outcome::Error(error) => Err(error.message.clone()),
            Outcome::Success | Outcome::Canceled => Ok(Vec::from_iter(lines).join("; ")),
        }
    }

    fn copy(&mut self, site: SiteId, from: &CopyEndpoint, to: &CopyEndpoint) -> Result<(), String> {
        let site = &mut self.sites[site];
        let content = if let CopyEndpoint::Disk { disk }
        | CopyEndpoint::Backup(BackupImage::Changes { disk, .. }) = from
        {
            site.volumes[&disk.name]
        } else if let CopyEndpoint::Export { export, .. } = from {
            site.plain[export]
        } else if let CopyEndpoint::Backup(BackupImage::Layer { directory, name, .. }) = from {
            site.read_generation(*directory, name)?.content
        } else if let CopyEndpoint::Backup(BackupImage::Remote { snapshot, .. }) = from {
            self.repository.snapshots.get(snapshot).ok_or("it is pruned")?.content
        } else {
            return Ok(());
        };
        if let CopyEndpoint::Disk { disk } = to {
            site.volumes.insert(disk.name, content);
        } else if let CopyEndpoint::Export { export, .. } = to {
            site.plain.insert(*export, content);
        } else if let CopyEndpoint::Backup(BackupImage::Layer { name, .. }) = to {
            // Unchanged data is that of the parent.
            let parent = site.generations[name].parent.as_ref().map(|parent| &site.generations[parent]);
            let is_damaged = parent.is_some_and(|it| it.is_damaged && it.content == content);
            site.generations.insert(
                name.clone(),
                StoredGeneration { content, is_damaged, ..StoredGeneration::default() },
            );
        }
        Ok(())
    }

    fn execute(&mut self, site: SiteId, call: &Call) -> Result<Output, String> {
        let published = |content: Content| Output {
            path: Some("/export".to_owned()),
            empty_disks: Vec::from_iter((content == 0).then_some(0)),
            ..Output::default()
        };
        if let Call::Master(MasterCall::CopyImage { from, to, .. }) = call {
            self.copy(site, from, to)?;
        } else if matches!(call, Call::Master(MasterCall::Offsite(OffsiteCall::RunDrillScripts { .. })))
            && self.fails_drill
        {
            return Err("no tables".to_owned());
        } else if let Call::Node(_, NodeCall::Backup(BackupCall::Remote { task, .. })) = call {
            return self.remote_task(site, task);
        } else if let Call::Node(_, NodeCall::Backup(call)) = call
            && site == super::FOLLOWER
        {
            self.standby_call(call)?;
        }
        let (Call::Node(_, call), site) = (call, &mut self.sites[site]) else { return Ok(Output::default()) };
        if let NodeCall::DiskCreate { disk, .. } = call {
            site.volumes.insert(*disk, 0);
        } else if let NodeCall::ExportPublish { export, .. } = call {
            return Ok(published(site.plain[export]));
        } else if let NodeCall::Backup(BackupCall::Stage { directory, name, parent }) = call {
            let is_suspect = site.suspects.remove(directory);
            let parent = parent.clone().filter(|it| !(is_suspect && site.generations[it].is_damaged));
            site.generations.insert(name.clone(), StoredGeneration { parent, ..StoredGeneration::default() });
        } else if let NodeCall::Backup(BackupCall::Publish { name, manifest, .. }) = call {
            site.generations.get_mut(name).unwrap().manifest.clone_from(manifest);
            return Ok(published(site.generations[name].content));
        }
        Ok(Output::default())
    }

    fn remote_task(&mut self, site: SiteId, task: &RemoteTask) -> Result<Output, String> {
        let (catalog, mut output) = (self.repository.catalog(), Output::default());
        if !self.repository.hidden.is_empty() {
            return Err("restic cannot read a snapshot".to_owned());
        }
        match task {
            RemoteTask::Open { .. } | RemoteTask::SaveConfiguration { .. } => {}
            RemoteTask::TakeOver { request } => {
                self.repository.add(catalog.claim_for(request).unwrap().tags().join(","), 0, String::new());
                output.highest_sequence = catalog.highest_sequence(request.cluster);
            }
            RemoteTask::Upload { directory, name, label, verifies, .. } => {
                catalog.require_writer(label.cluster, label.claim)?;
                if *verifies || !catalog.has(label.id) {
                    self.repository.add_backup(label, &self.sites[site].read_generation(*directory, name)?);
                }
            }
            RemoteTask::Check { uploads, accepts_loss, .. } => {
                if !accepts_loss {
                    catalog.require_uploads(uploads)?;
                }
                output.dropped_uploads = catalog.lost(uploads).iter().map(|it| it.owner).collect();
            }
            RemoteTask::Prune { cluster, retention, now_ms, claim, uploads, .. } => {
                catalog.require_writer(*cluster, *claim)?;
                catalog.require_uploads(uploads)?;
                let expired = catalog.expired(*cluster, *retention, uploads);
                let snapshots = catalog.snapshots(|it| expired.contains(&it.id)).into_iter().flatten();
                for id in snapshots.chain(catalog.abandoned(*cluster, *now_ms)) {
                    self.repository.snapshots.remove(id);
                }
            }
        }
        Ok(output)
    }
}

fn from_remote() -> BackupChoice {
    BackupChoice { remote: Some(examples::remote_name()), ..BackupChoice::default() }
}

impl Lab for Simulated {
    fn run(&mut self, site: SiteId, command: &Command) -> Result<String, String> {
        let (node, remote) = (self.sites[site].cluster().master.clone(), examples::remote_name());
        let op = match command.clone() {
            Command::Add(name) => {
                let add = ops::InstanceAdd::new(instance_name(&name), DiskTemplate::File, 1);
                ops::InstanceAdd { primary: Some(node), no_start: true, no_nics: true, ..add }.into()
            }
            Command::Remove(name) => {
                ops::InstanceRemove { instance: instance_name(&name), shutdown_timeout_s: None }.into()
            }
            Command::Rename(old, new) => {
                ops::InstanceRename { instance: instance_name(&old), new_name: instance_name(&new) }.into()
            }
            Command::Recreate(name) => {
                let (disks, nodes, placement) = Default::default();
                ops::DisksRecreate { instance: instance_name(&name), disks, nodes, placement }.into()
            }
            Command::Export(name, keep) => ops::BackupExport {
                incremental: keep.is_some(),
                keep,
                ..ops::BackupExport::new(instance_name(&name), node)
            }
            .into(),
            Command::Upload(name, id) => {
                ops::BackupUpload { id: Some(id), ..ops::BackupUpload::new(instance_name(&name), remote) }
                    .into()
            }
            Command::Restore { name, from_remote: is_remote, id } => {
                let backup = if is_remote { from_remote() } else { BackupChoice::default() };
                ops::InstanceRestore::new(instance_name(&name), BackupChoice { id, ..backup }).into()
            }
            Command::Drill { name, id, passes } => {
                self.fails_drill = !passes;
                let backup = BackupChoice { id: Some(id), ..BackupChoice::default() };
                ops::BackupDrill { backup, ..ops::BackupDrill::new(instance_name(&name)) }.into()
            }
            Command::Prune => ops::RemotePrune::new(remote, Vec::new()).into(),
            Command::Check { accepts_loss } => {
                ops::RemoteCheck { name: remote, read_data: false, accept_loss: accepts_loss }.into()
            }
            Command::TakeOver => {
                let settings = RemoteSettings { read_only: Some(false), ..RemoteSettings::default() };
                ops::RemoteModify { name: remote, settings }.into()
            }
        };
        self.submit(site, op)
    }

    fn write(&mut self, site: SiteId, name: &str, content: Content) {
        let volume = self.sites[site].instance(name).disks[0].volume.name;
        self.sites[site].volumes.insert(volume, content);
    }

    fn read(&mut self, site: SiteId, name: &str) -> Content {
        self.sites[site].volumes[&self.sites[site].instance(name).disks[0].volume.name]
    }

    fn local_backups(&mut self, site: SiteId) -> BTreeSet<Uuid> {
        self.sites[site].cluster().exports.keys().copied().collect()
    }

    fn remote_backups(&mut self) -> BTreeSet<Uuid> {
        self.repository.catalog().backups.iter().map(|it| it.label.id).collect()
    }

    fn status(&mut self, site: SiteId, name: &str) -> Status {
        let site = &self.sites[site];
        let (cluster, instance) = (site.cluster(), site.instance(name));
        let all = tasks::offsite(cluster, site.now_ms, &BTreeSet::new());
        let has_failed = |kind| {
            all.iter()
                .any(|it| (it.key.kind, it.key.instance) == (kind, Some(instance.uuid)) && it.fault.is_some())
        };
        Status {
            has_failed_drill: has_failed(TaskKind::Drill),
            has_failed_upload: has_failed(TaskKind::Upload),
            damaged: cluster
                .exports
                .values()
                .filter(|it| it.belongs_to(instance) && it.is_damaged)
                .map(|it| it.uuid)
                .collect(),
            is_superseded: cluster
                .offsite
                .remotes
                .values()
                .all(|it| it.is_read_only && it.state.is_superseded),
        }
    }

    fn damage(&mut self, site: SiteId, id: Uuid, _content: Content) {
        let name = self.sites[site].cluster().exports[&id].generation_name().unwrap();
        self.sites[site].generations.get_mut(&name).unwrap().is_damaged = true;
    }

    fn lose(&mut self, id: Uuid) {
        for record in self.repository.records_of(id) {
            self.repository.snapshots.remove(&record);
        }
    }

    fn hide(&mut self, id: Option<Uuid>) {
        self.repository.hidden = id.into_iter().flat_map(|id| self.repository.records_of(id)).collect();
    }

    fn restart_master(&mut self, site: SiteId) {
        let site = &mut self.sites[site];
        let cluster: Cluster = serde_json::from_str(&serde_json::to_string(site.cluster()).unwrap()).unwrap();
        let now = Now { wall_ms: site.now_ms, mono_ms: self.jobs };
        site.engine = Engine::recover(cluster.master.clone(), Stored::new(Some(cluster), Vec::new()), now).0;
    }

    fn shift_clock(&mut self, site: SiteId, days: i64) {
        let now_ms = &mut self.sites[site].now_ms;
        *now_ms = now_ms.checked_add_signed(days * i64::try_from(DAY_MS).unwrap()).unwrap();
    }

    fn save_configuration(&mut self, site: SiteId) {
        self.saved = Some(self.sites[site].cluster().clone());
    }

    fn restore_site(&mut self) -> SiteId {
        let mut cluster = self.saved.clone().unwrap();
        Arc::make_mut(&mut cluster.offsite.remotes).values_mut().for_each(|it| it.is_read_only = true);
        cluster.exports = Default::default();
        let names = Vec::from_iter(cluster.instances.keys().cloned());
        // Its clock is right, whatever that of the old site said.
        self.sites.push(Site::new(cluster, examples::context().now_ms + self.jobs * 60_000));
        for name in names {
            let restore =
                ops::InstanceRestore { is_lost: true, ..ops::InstanceRestore::new(name, from_remote()) };
            self.submit(self.sites.len() - 1, restore.into()).unwrap();
        }
        self.sites.len() - 1
    }

    fn upload_blindly(&mut self, site: SiteId, name: &str) -> bool {
        let site = &self.sites[site];
        let (cluster, instance) = (site.cluster(), site.instance(name));
        // That release has never taken a remote over with a claim.
        if cluster.offsite.remotes[&examples::remote_name()].state.claim.is_some() {
            return false;
        }
        let export = cluster.exports_of(instance, &cluster.master).pop().unwrap();
        let label = Label::new(cluster.uuid, export.uuid, instance.uuid, name);
        let label = Label {
            generation: export.number().unwrap(),
            created_ms: export.created_ms,
            sequence: export.sequence,
            ..label
        };
        self.repository.add_backup(&label, &site.generations[&export.generation_name().unwrap()]);
        true
    }
}
