//! Ganeti's configuration and runtime files, up to the plans of their import, and the search for Ganeti in hook scripts.

use muster_core::{
    ganeti::{GanetiConfig, SourceGuest, sample},
    hypervisor::HypervisorKind,
    lint::{GanetiPresence, ganeti_findings},
    model::Cluster,
    ops::{CheckInput, GanetiClusterImport, GanetiInstanceImport, JobFacts, Op, examples},
};

fn commit(slot: &mut Option<Cluster>, op: impl Into<Op>) {
    let cluster = slot.clone().expect("it is never destroyed");
    let given = CheckInput {
        cluster: &cluster,
        context: &examples::context(),
        local: &cluster.master,
        undone: &[],
        hosts: None,
    };
    let op = op.into();
    let stored = serde_json::to_string(&op).expect("a job can be stored");
    assert_eq!(serde_json::from_str::<Op>(&stored).expect("and read back"), op);
    if let Ok(prepared) = op.prepare(given, &JobFacts::example(1)) {
        prepared.plan.edits.into_iter().for_each(|edit| edit.apply(slot));
    }
}

pub(crate) fn read(data: &[u8]) {
    ganeti_findings(data, GanetiPresence::Installed);
    let guest = SourceGuest::parse(data, &sample::runtime().1).ok();
    let config = if guest.is_some() { GanetiConfig::parse(&seeds()[0]) } else { GanetiConfig::parse(data) };
    let Ok(config) = config else { return };
    let mut cluster = Some(Cluster {
        hypervisor: HypervisorKind::Qemu,
        instances: Default::default(),
        ..examples::cluster()
    });
    commit(&mut cluster, GanetiClusterImport { node: None, found: Some(Box::new(config.cluster())) });
    for mut source in config.instances() {
        source.set_guest(guest.clone());
        commit(
            &mut cluster,
            GanetiInstanceImport {
                instance: source.record.name.clone(),
                live: guest.is_some(),
                shutdown_timeout_s: None,
                found: Some(Box::new(source)),
            },
        );
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    [
        sample::config("/srv").to_string(),
        sample::runtime().0.to_string(),
        "import ganeti.cli\ngnt-debug /run/ganeti".to_owned(),
    ]
    .map(String::into_bytes)
    .into()
}
