//! Implementation of `gnt import`, and of its verbs for Ganeti.

use std::path::{Path, PathBuf};

use muster_core::{
    ganeti::{Reason, SourceCluster, VNC_PORT_FIRST, Verdict},
    lint::GanetiPresence,
    ops::{GanetiClusterImport, GanetiFinish, GanetiGiveBack, GanetiInstanceImport, try_import},
};
use muster_host::{
    Config, Daemon,
    ganeti::{GanetiHost, read_config},
    hook_scripts::ganeti_dependencies,
    web::WebConfig,
};

use super::{
    hooks_host::HOOKS_DIR,
    operation::{self, OperationBatch},
};
use crate::{
    args::{
        ConnectionFlags,
        import::{ImportSource, ImportVerb},
    },
    exit::Failure,
    output::{
        import::Check,
        lint::{Located, Report},
        print, print_json,
    },
};

/// The ports of `ganeti-noded` and `ganeti-rapi`, which are also Muster's defaults.
const NODE_PORT: u16 = 1811;
const API_PORT: u16 = 5080;

pub(super) async fn run(connection: &ConnectionFlags, source: ImportSource) -> Result<(), Failure> {
    let verb = match source {
        ImportSource::Ganeti(verb) => verb,
        ImportSource::Ovf(import) => return super::ovf::run(connection, *import).await,
    };
    let ImportVerb::Check { config, hooks_dir, json } = verb else {
        return operation::carry_out(connection, operations(verb).expect("the other verbs are operations"))
            .await;
    };
    let found = check(config.as_deref(), hooks_dir).map_err(Failure::Refused)?;
    if json { print_json(&found.json()) } else { print(&found.text()) }?;
    if found.count(Verdict::Refused) > 0 { Err(Failure::Told) } else { Ok(()) }
}

/// Returns the operations that a verb asks for; `None` for one that shows something.
pub(super) fn asked(source: ImportSource) -> Result<Option<OperationBatch>, Failure> {
    match source {
        ImportSource::Ganeti(verb) => Ok(operations(verb)),
        ImportSource::Ovf(_) => Err(Failure::Usage(
            "gnt import ovf has the hooks of gnt-instance add: name that command, or try the import with --dry-run".to_owned(),
        )),
    }
}

fn operations(verb: ImportVerb) -> Option<OperationBatch> {
    Some(match verb {
        ImportVerb::Check { .. } => return None,
        ImportVerb::Cluster { node, operation } => {
            OperationBatch::one(GanetiClusterImport { node, found: None }, operation)
        }
        ImportVerb::Instance { instances, live, shutdown_timeout: shutdown_timeout_s, operation } => {
            let import = |instance| GanetiInstanceImport { instance, live, shutdown_timeout_s, found: None };
            OperationBatch::all(instances.into_iter().map(import), operation)
        }
        ImportVerb::GiveBack { instances, shutdown_timeout: shutdown_timeout_s, operation } => {
            let give_back = |instance| GanetiGiveBack { instance, shutdown_timeout_s, master: None };
            OperationBatch::all(instances.into_iter().map(give_back), operation)
        }
        ImportVerb::Finish { instances, abandon, force, operation } => {
            let which = if instances.is_empty() {
                "all instances".to_owned()
            } else {
                super::texts(instances.clone()).join(", ")
            };
            OperationBatch::one(GanetiFinish { instances, abandon, found: None }, operation)
                .after(format!("This closes the way back to Ganeti for {which}."), force)
        }
    })
}

fn check(copy: Option<&Path>, hooks_dir: Option<PathBuf>) -> Result<Check, String> {
    let host = GanetiHost::local();
    let config = copy.map_or_else(
        || {
            host.config().map_err(|why| {
                format!("{why}; run this as root on Ganeti's master node, or name a copy of the file")
            })
        },
        read_config,
    )?;
    let (cluster, mut instances) = (config.cluster(), config.instances());
    for instance in instances.iter_mut().filter(|_| copy.is_none()) {
        match host.guest(&instance.record.name) {
            // It may run on another node.
            Ok(None) => {}
            Ok(guest) => instance.set_guest(guest),
            Err(reason) => instance.assessment.0.push(Reason {
                allows: Verdict::Refused,
                reason,
                remedy: "restart it or shut it down in Ganeti".to_owned(),
            }),
        }
    }
    try_import(&config, &cluster, &mut instances);
    if let Some(named) = &hooks_dir {
        std::fs::read_dir(named).map_err(|why| format!("cannot read {}: {why}", named.display()))?;
    }
    let hooks_dir = hooks_dir.unwrap_or_else(|| HOOKS_DIR.into());
    let findings = ganeti_dependencies(&hooks_dir, GanetiPresence::Installed)
        .into_iter()
        .map(|(path, finding)| Located { path, finding })
        .collect();
    Ok(Check {
        ports: port_conflicts(&cluster),
        cluster,
        instances,
        hooks_dir,
        hooks: Report { findings, ..Report::default() },
    })
}

/// Compares Ganeti's ports with this host's configuration files, or with the defaults where those cannot be read.
fn port_conflicts(cluster: &SourceCluster) -> Vec<Reason> {
    let node = Config::load(Daemon::Node, None).map_or(NODE_PORT, |it| it.listen.port());
    let web = WebConfig::load(None).map_or(API_PORT, |it| it.listen.port());
    let conflicts = [
        (
            node == NODE_PORT,
            format!("ganeti-noded and muster-noded both use port {NODE_PORT}"),
            "on each node, put listen = \"0.0.0.0:1812\" into /etc/muster/noded.toml",
        ),
        (
            web == API_PORT,
            format!("ganeti-rapi and muster-web both use port {API_PORT}"),
            "put listen = \"127.0.0.1:5081\" into /etc/muster/web.toml",
        ),
        (
            cluster.highest_port >= VNC_PORT_FIRST.into(),
            format!(
                "Ganeti's VNC and DRBD ports reach {}, and Muster's VNC ports start at {VNC_PORT_FIRST}",
                cluster.highest_port
            ),
            "clear vnc_bind_address, and use gnt instance console --vnc",
        ),
        (
            true,
            format!("Ganeti has the master address {}", cluster.master_ip),
            "give Muster none, or another one, until Ganeti is stopped",
        ),
    ];
    conflicts
        .into_iter()
        .filter(|(applies, ..)| *applies)
        .map(|(_, reason, remedy)| Reason { allows: Verdict::Live, reason, remedy: remedy.to_owned() })
        .collect()
}
