//! Promotion to master: builds all of the master's state at once from the store.

use std::{
    panic::resume_unwind,
    sync::{Arc, Mutex, atomic::AtomicU64},
    thread,
};

use muster_core::{
    engine::Input,
    model::{Cluster, Unconfirmed},
};
use muster_host::{Config, wall_clock_ms};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::watch,
    task::{block_in_place, spawn_blocking},
};
use uuid::Uuid;

use super::{
    listeners::Listeners,
    restored_access,
    start_error::{StartError, system},
};
use crate::{
    candidate::{Candidate, node_membership},
    driver::{Command, Driver, Loaded, failpoint::Failpoints, job_log::JobLog, view::View},
    leader::{
        cluster_handle::{ClusterHandle, Commands},
        events::{notifications::Notifier, problems::Problems},
        guests::{recovery::Recovery, watcher::Watcher},
        hosts::{
            enrol::Enrolment,
            hook_copies::{self, HookCopies},
            hookset::{self, HookSets, HookSource},
            host_facts::HostFactsStore,
            master_address::AddressManager,
        },
        jobs::{
            commits,
            driver_thread::{self, RandomIds, SystemClock},
            election_job,
        },
        master::Master,
        state::LeaderState,
        upkeep_records::UpkeepRecords,
    },
    nodes::{
        Limits, NodeRegistry, Settings,
        epoch::{epoch, generation_above},
        stale_master::check_at_start,
    },
    pki::{accepted_certificates::AcceptedCertificates, cluster_keys::KeyManager},
    store::{
        Batch, MasterStore, Records, Store, StoreError, ValueError, backlog_from, cluster_from, decode,
        encode, jobs_from, keys, lost_commit_records,
    },
};

/// How often the master notes that it runs.
pub(crate) const ALIVE_PERIOD_MS: u64 = 60_000;

/// The inputs from which a master is built.
pub(crate) struct Promotion<'a> {
    pub(crate) config: &'a Config,
    pub(crate) hook_source: &'a watch::Receiver<HookSource>,
    pub(crate) candidate: &'a Arc<Candidate>,
    pub(crate) doors: &'a Listeners,
    pub(crate) stop: &'a tokio_util::sync::CancellationToken,
    pub(crate) failpoints: Failpoints,
    /// The group's count of masters; 0 before there is a cluster.
    pub(crate) term: u64,
}

impl Promotion<'_> {
    /// Begins; what was going goes on.
    ///
    /// # Errors
    /// When the store can't be used, or the nodes speak against it.
    pub(crate) async fn run(self, mut store: MasterStore) -> Result<Arc<Master>, StartError> {
        let mut records = block_in_place(|| store.load())?;
        let (cluster, jobs) =
            block_in_place(|| side_by_side(|| cluster_from(&records), || jobs_from(&records)));
        let (mut cluster, (mut jobs, finished)) = (cluster?, jobs?);
        let next_job = optional_record(&records, keys::NEXT_JOB)?;
        if let Some(cluster) = &mut cluster {
            cluster.is_upgrading = self.candidate.level.get() != muster_host::Level::CURRENT;
            self.note_lost_commits(&mut store, &mut records, cluster)?;
            let local = &self.config.name;
            jobs.extend(election_job::job(cluster, local, &jobs, &finished, next_job, wall_clock_ms()));
        }
        // The configuration says so with the first commit.
        let shown = cluster.clone().map(|cluster| Cluster { master: self.config.name.clone(), ..cluster });
        let view = Arc::new(View::new(shown, jobs.clone(), &finished));
        let backlog = backlog_from(&records)?;
        view.publish_backlog(backlog.clone());
        let (commands, waiting) = Commands::new(driver_thread::COMMANDS_MAX);
        let term = Arc::new(self.term(view, commands, &records, cluster.as_ref())?);
        let mut stale = Vec::new();
        if let Some(cluster) = &mut cluster {
            stale = self.meet_nodes(&term, &mut store, cluster, &records).await?;
        }
        let queue = optional_record(&records, keys::QUEUE)?;
        let filters = optional_record(&records, keys::JOB_FILTERS)?;
        // The one place where the time of two hosts may be compared: another one may have been the master.
        let noted_ms: u64 = optional_record(&records, keys::ALIVE)?;
        // It was noted once in a while.
        let alive_ms = if noted_ms == 0 { 0 } else { noted_ms + ALIVE_PERIOD_MS };
        let hosts = term.hosts();
        let loaded = Loaded {
            cluster: cluster.clone(),
            jobs,
            finished,
            backlog,
            hosts,
            queue,
            filters,
            next_job,
            alive_ms,
            audit: optional_record(&records, keys::AUDIT)?,
        };
        let (local, clock) = (self.config.name.clone(), SystemClock::default());
        let mut driver = Driver::new(local, loaded, store, clock, RandomIds, self.failpoints);
        cluster.iter().for_each(|it| driver.log_takeover(&it.master, term.epoch()));
        if records.contains_key(keys::COMMITS_LOST) {
            driver.handle(Command::Input(Input::CommitsLost));
            let done = Batch { deletes: vec![keys::COMMITS_LOST.to_owned()], ..Batch::default() };
            driver.handle(Command::Write(done, Box::new(|| ())));
        }
        let job_log =
            JobLog::start(self.config.store(), self.config.state_dir.join("last"), self.config.name.clone());
        let master = Arc::new(Master {
            config: self.config.clone(),
            proposed: Uuid::new_v4(),
            term: term.clone(),
            events: Arc::default(),
            job_log: job_log.map_err(|error| system("start a thread", error))?,
            farewell: Mutex::default(),
            lost: Default::default(),
            fatal: Mutex::default(),
        });
        driver_thread::start(driver, waiting, master.clone())
            .map_err(|source| system("start the driver's thread", source))?;
        if let Some(cluster) = &cluster {
            // Who left just before the master of before ended.
            commits::follow_candidates(&term, cluster);
            if !stale.is_empty() {
                commits::delete(&term, stale);
            }
        }
        // To free as many takes a while.
        spawn_blocking(move || drop(records));
        Ok(master)
    }

    /// Holds the instances and suspends recovery if this store was forced into service.
    fn note_lost_commits(
        &self,
        store: &mut MasterStore,
        records: &mut Records,
        cluster: &mut Cluster,
    ) -> Result<(), StoreError> {
        let puts = if self.candidate.continues_alone() { lost_commit_records(cluster) } else { Vec::new() };
        if !puts.is_empty() {
            block_in_place(|| store.commit(&Batch { puts: puts.clone(), ..Batch::default() }))?;
            records.extend(puts);
            cluster.unconfirmed = Unconfirmed::all(cluster).into();
        }
        Ok(())
    }

    /// All parts, each with what the records say.
    fn term(
        &self,
        view: Arc<View>,
        commands: Commands,
        records: &Records,
        cluster: Option<&Cluster>,
    ) -> Result<LeaderState, StartError> {
        view.publish_log(&optional_record(records, keys::AUDIT)?);
        let host_facts = Arc::new(HostFactsStore::default());
        let nodes = NodeRegistry::new(node_settings(self.config, self.candidate, &view, &host_facts));
        let candidate = self.candidate.clone();
        let no_majority = Arc::new(move || candidate.no_majority());
        let (sender, stop) = (commands.clone(), self.stop.clone());
        let handle = ClusterHandle { commands: sender, view, nodes, no_majority, stop };
        let address = cluster.and_then(|cluster| cluster.master_address.clone());
        let address = AddressManager::new(handle.clone(), self.candidate.clone(), address);
        let accepted = Arc::new(AcceptedCertificates::new(self.doors.connections.clone()));
        let authority = Arc::new(KeyManager::new(Arc::new(commands.clone())));
        authority.load(records)?;
        let enrolment = Enrolment::new(
            authority.clone(),
            accepted.clone(),
            Arc::new(commands),
            handle.clone(),
            self.config.advertise,
            self.config.listen.port(),
            Arc::new(wall_clock_ms),
        );
        let hook_sets =
            Arc::new(HookSets::new(handle.clone(), self.hook_source.clone(), &self.config.state_dir));
        hook_sets.load(records)?;
        let hook_copies = Arc::new(HookCopies::load(handle.clone(), records, cluster)?);
        let send_set = hookset::before_hooks(Arc::downgrade(&hook_sets));
        handle.nodes.set_before_hooks(hook_copies::before_hooks(Arc::downgrade(&hook_copies), send_set));
        Ok(LeaderState {
            handle,
            candidate: self.candidate.clone(),
            epoch: AtomicU64::new(0),
            authority,
            accepted,
            enrolment,
            hook_sets,
            hook_copies,
            host_facts,
            watcher: Arc::new(Watcher::load(records)?),
            recovery: Arc::new(Recovery::load(records)?),
            backup_pauses: Default::default(),
            polls: Default::default(),
            lost_volumes: Default::default(),
            store: self.config.store(),
            sessions: crate::leader::sessions::Sessions::load(records)?,
            failed_logins: Default::default(),
            problems: Arc::new(Problems::load(records)?),
            upkeep: UpkeepRecords::load(records)?,
            notifier: Arc::new(Notifier::load(records, self.config.store())?),
            allocator_dir: self.config.allocator_dir.clone(),
            image_fetches: Default::default(),
            firewalls: Default::default(),
            port: self.doors.port.clone(),
            address,
            advertised_ip: self.config.advertised_ip(),
            renewing: Mutex::default(),
        })
    }

    /// Takes in what is known of nodes, and greets them. Gives the records that serve no more: they are deleted when there is time,
    /// since that may wait for other candidates.
    async fn meet_nodes(
        &self,
        term: &LeaderState,
        store: &mut MasterStore,
        cluster: &mut Cluster,
        records: &Records,
    ) -> Result<Vec<String>, StartError> {
        // Before any node is met, whose words are newer.
        let mut stale = term.host_facts.load(cluster, records)?;
        stale.extend(term.enrolment.load(cluster, records)?);
        let is_alone = self.candidate.continues_alone();
        let mut now = epoch(optional_record(records, keys::GENERATION)?, self.term);
        if is_alone {
            now = self.pass(store, now.max(node_membership::node_epoch(&self.config.state_dir)))?;
        }
        term.enter(cluster, now)?;
        commits::accept_renewals(term, cluster.nodes.keys());
        if self.candidate.state().members.len() < 2 {
            // Nobody else has a copy that could be newer, but the nodes know what they have carried out.
            let path = self.candidate.store().display().to_string();
            let pass = |seen| {
                let epoch = self.pass(store, seen)?;
                term.enter(cluster, epoch)?;
                Ok::<_, StartError>(epoch)
            };
            check_at_start(&term.handle.nodes, cluster, &path, now, is_alone, pass).await?;
        }
        if records.contains_key(keys::ACCESS_UNCONFIRMED) {
            restored_access::withdraw(term, store, cluster).await?;
        }
        if is_alone {
            self.candidate.has_taken_over()?;
        }
        term.handle.nodes.update(cluster);
        Ok(stale)
    }

    /// An epoch above this one.
    fn pass(&self, store: &mut MasterStore, seen: u64) -> Result<u64, StoreError> {
        let generation = generation_above(seen);
        let puts = vec![(keys::GENERATION.to_owned(), encode(&generation))];
        block_in_place(|| store.commit(&Batch { puts, ..Batch::default() }))?;
        Ok(epoch(generation, self.term))
    }
}

fn side_by_side<A, B: Send>(one: impl FnOnce() -> A, other: impl FnOnce() -> B + Send) -> (A, B) {
    thread::scope(|scope| {
        let other = scope.spawn(other);
        (one(), other.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// A record that may be missing.
fn optional_record<T: Serialize + DeserializeOwned + Default>(
    records: &Records,
    key: &str,
) -> Result<T, ValueError> {
    records.get(key).map_or_else(|| Ok(T::default()), |text| decode(key, text))
}

/// What the connections to nodes ask of the master, and tell it.
fn node_settings(
    config: &Config,
    candidate: &Candidate,
    view: &Arc<View>,
    host_facts: &Arc<HostFactsStore>,
) -> Settings {
    Settings {
        local: config.name.clone(),
        local_socket: config.run_dir.join("node.sock"),
        local_hook_roots: vec![
            config.hooks_dir.clone(),
            config.node_dir().join("hooks_dir"),
            config.hook_sets_dir().join("current"),
        ],
        limits: Limits::default(),
        level: candidate.level.clone(),
        view: view.clone(),
        host_told: {
            let (view, facts) = (view.clone(), host_facts.clone());
            Arc::new(move |name, state| {
                let Some(cluster) = view.cluster() else { return };
                if let Some(node) = cluster.nodes.get(name) {
                    facts.told(name, node.uuid, state, wall_clock_ms());
                }
            })
        },
    }
}
