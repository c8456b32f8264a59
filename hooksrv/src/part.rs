//! The part of a node daemon that runs hooks.

use std::{fs, io, os::unix::fs::symlink, path::Path, sync::Arc};

use futures::future::BoxFuture;
use muster_host::{Config, PreparedProcess, error_chain, remove_dir};
use muster_node::{Agent, JobCalls, NodePart, PartError, PartOpener};
use muster_proto::{
    convert::hook_copies::COPY_MESSAGE_BYTES_MAX,
    v1::{
        self, hook_service_server::HookServiceServer,
        node_hook_copy_service_server::NodeHookCopyServiceServer,
    },
};
use tonic::service::Routes;
use uuid::Uuid;

use crate::{
    HookCalls, HookRunner, HookSupervisors, Retention, RunnerConfig, SupervisorProgram,
    copies::HookCopies,
    hookset::{HookSets, prune_at_start},
    service::{CopyGrpc, HookGrpc, rehearsal_dir, run_own},
};

/// Runs hooks.
pub const HOOKS: PartOpener =
    PartOpener { runs_guests: false, open: |process, config, _| Box::pin(open(process, config)) };

struct HookPart {
    supervisors: Arc<HookSupervisors>,
    calls: HookCalls,
    sets: Arc<HookSets>,
    copies: Arc<HookCopies>,
}

async fn open(process: PreparedProcess, config: &Config) -> Result<Arc<dyn NodePart>, PartError> {
    let folder = config.node_dir();
    remove_dir(&rehearsal_dir(&folder))?;
    let mut runner = RunnerConfig::new(config.hooks_dir.clone(), folder.join("runs"));
    runner.retention = Retention::new(config.hook_output_days, config.hook_output_mib);
    runner.sets_dir = Some(config.hook_sets_dir());
    let runner = HookRunner::new(process, runner)?;
    let copies = Arc::new(HookCopies::open(runner.hooks_dir(), &std::path::absolute(&folder)?)?);
    let runner = Arc::new(runner.with_copies(Arc::clone(&copies)));
    if let Err(error) = link_hooks_dir(runner.hooks_dir(), &folder) {
        tracing::warn!(%error, "cannot link hooks_dir in {}", folder.display());
    }
    let supervisors = HookSupervisors::new(runner, SupervisorProgram::own());
    let calls = supervisors.open_calls(&folder.join("calls/hooks")).await?;
    let sets = Arc::new(HookSets::new(config.hook_sets_dir()));
    prune_at_start(Arc::clone(&sets)).await;
    Ok(Arc::new(HookPart { supervisors, calls, sets, copies }))
}

/// Lets the master see, while this daemon is down, whether it would skip a guard (hook rule A3).
fn link_hooks_dir(hooks_dir: &Path, folder: &Path) -> io::Result<()> {
    let link = folder.join("hooks_dir");
    match fs::read_link(&link) {
        Ok(target) if target == hooks_dir => return Ok(()),
        Ok(_) => fs::remove_file(&link)?,
        Err(_) => {}
    }
    symlink(hooks_dir, link)
}

impl HookPart {
    /// The digest of the cluster's hook set that runs use. Looks at one link: blocks.
    fn hook_set(&self) -> Option<String> {
        match self.sets.current() {
            Ok(made) => made.map(|made| made.digest.to_string()),
            Err(error) => {
                tracing::error!(error = error_chain(&error), "cannot determine the current hook set");
                None
            }
        }
    }
}

impl NodePart for HookPart {
    fn add_services(self: Arc<Self>, agent: &Arc<Agent>, routes: Routes) -> Routes {
        let copies = NodeHookCopyServiceServer::new(CopyGrpc {
            agent: Arc::clone(agent),
            copies: Arc::clone(&self.copies),
            sets: Arc::clone(&self.sets),
            turn: Arc::default(),
        });
        let routes = routes.add_service(copies.max_decoding_message_size(COPY_MESSAGE_BYTES_MAX));
        routes.add_service(HookServiceServer::new(HookGrpc {
            agent: Arc::clone(agent),
            supervisors: Arc::clone(&self.supervisors),
            calls: self.calls.clone(),
            sets: Arc::clone(&self.sets),
            copies: Arc::clone(&self.copies),
            sessions: Arc::default(),
            rehearsals: Arc::default(),
        }))
    }

    fn reload(&self, config: &Config) {
        self.supervisors
            .runner()
            .set_retention(Retention::new(config.hook_output_days, config.hook_output_mib));
    }

    fn calls(&self) -> Vec<Arc<dyn JobCalls>> {
        vec![Arc::new(self.calls.clone())]
    }

    fn run_hooks<'a>(&'a self, agent: &'a Agent, run: v1::RunHooksRequest) -> BoxFuture<'a, ()> {
        Box::pin(run_own(agent, &self.supervisors, &self.calls, run))
    }

    fn report(&self, state: &mut v1::NodeState) {
        state.hook_set = self.hook_set();
        state.has_hook_copies = self.copies.has_files();
    }

    fn greet(&self, _present: &[(Uuid, u64)], answer: &mut v1::HelloResponse) -> Result<(), PartError> {
        answer.hook_set = self.hook_set();
        Ok(())
    }

    fn forget_cluster(&self) -> Result<(), PartError> {
        self.copies.clear()?;
        Ok(self.sets.clear()?)
    }
}
