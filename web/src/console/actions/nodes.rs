//! The actions on nodes, and the maintenance of the cluster.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{COPY_DISKS, FENCED, Field, Kind, Suggest, optional, required},
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(crate) const ALL: &[&Action] = &[
    &ADD,
    &DRAIN,
    &UNDRAIN,
    &OFFLINE,
    &ONLINE,
    &EVACUATE,
    &START_MAINTENANCE,
    &END_MAINTENANCE,
    &START_ROLL,
    &RESUME_ROLL,
    &SKIP_ROLL,
    &ABORT_ROLL,
    &RENEW,
    &REPAIR,
];

/// Lists the actions that a node's state allows.
pub(crate) fn offered(node: &v1::NodeInfo) -> Vec<&'static Action> {
    let mut actions = match (node.mode.as_str(), node.offline) {
        ("maintenance", _) => vec![&END_MAINTENANCE],
        (_, true) => Vec::new(),
        (_, false) => vec![if node.drained { &UNDRAIN } else { &DRAIN }, &START_MAINTENANCE],
    };
    if !node.primary_instances.is_empty() || !node.secondary_instances.is_empty() {
        actions.push(&EVACUATE);
    }
    if !node.master {
        actions.push(if node.offline { &ONLINE } else { &OFFLINE });
    }
    actions
}

/// Refuses while the roll runs: the job would wait for it, and then act on a failure that nobody has seen.
fn continue_roll(action: &str, form: &PageRequest) -> Result<Operation, Refusal> {
    if let Some(job) = form.data.cluster.roll.as_ref().and_then(|roll| roll.job) {
        return Err(Refusal::bad(format!("the roll is still running, in job {job}")));
    }
    Ok(Operation::ClusterRoll(v1::ClusterRoll { action: action.to_owned(), ..Default::default() }))
}

const UNMOVABLE: Field =
    optional("ignore_unmovable", "Leave instances that cannot move on the node", "", Kind::Switch);

pub(crate) const ADD: Action = Action {
    scope: Scope::Cluster(Tab::NODES),
    name: "new-node",
    title: "Add node",
    about: "First compare the key on the overview page with the one that `muster-noded join` printed on \
            the host. The key distinguishes this host from any other that uses the same name.",
    is_harsh: false,
    row: &ops::NodeAdd::ROW,
    fields: &[required("name", "Name", "", Kind::Text)],
    operation: |_, form| {
        Ok(Operation::NodeAdd(v1::NodeAdd { name: form.value("name").to_owned(), ..Default::default() }))
    },
};

pub(crate) const DRAIN: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "drain",
    title: "Drain",
    about: "No new instances are placed on the node. Existing instances stay.",
    is_harsh: false,
    row: &ops::NodeModify::ROW,
    fields: &[],
    operation: |name, _| {
        Ok(Operation::NodeModify(v1::NodeModify { name, drained: Some(true), ..Default::default() }))
    },
};

pub(crate) const UNDRAIN: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "undrain",
    title: "Undrain",
    about: "New instances can be placed on the node again.",
    is_harsh: false,
    row: &ops::NodeModify::ROW,
    fields: &[],
    operation: |name, _| {
        Ok(Operation::NodeModify(v1::NodeModify { name, drained: Some(false), ..Default::default() }))
    },
};

pub(crate) const OFFLINE: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "offline",
    title: "Mark offline",
    about: "For a node that is powered off or about to be. The master stops contacting it, and its hook \
            scripts can no longer deny operations. This ends the automatic recovery of its instances: if any \
            has on_failure=recover, wait until it runs elsewhere.",
    is_harsh: true,
    row: &ops::NodeModify::ROW,
    fields: &[],
    operation: |name, _| {
        Ok(Operation::NodeModify(v1::NodeModify { name, offline: Some(true), ..Default::default() }))
    },
};

pub(crate) const ONLINE: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "online",
    title: "Mark online",
    about: "Returns the node to service.",
    is_harsh: false,
    row: &ops::NodeModify::ROW,
    fields: &[],
    operation: |name, _| {
        Ok(Operation::NodeModify(v1::NodeModify { name, offline: Some(false), ..Default::default() }))
    },
};

pub(crate) const EVACUATE: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "evacuate",
    title: "Evacuate",
    about: "Moves instances and replicas off the node, each in a separate job. Running instances are \
            migrated.",
    is_harsh: false,
    row: &ops::NodeEvacuate::ROW,
    fields: &[
        optional(
            "which",
            "What to move",
            "",
            Kind::Choice(&[
                ("all", "everything"),
                ("primaries", "primary instances"),
                ("secondaries", "replicas of other nodes' instances"),
            ]),
        ),
        optional(
            "new_secondary",
            "New secondary node",
            "Leave empty for the best nodes that have room",
            Kind::Name(Suggest::Nodes),
        ),
        COPY_DISKS,
        UNMOVABLE,
        FENCED,
    ],
    operation: |name, form| {
        Ok(Operation::NodeEvacuate(v1::NodeEvacuate {
            name,
            which: form.value("which").to_owned(),
            new_secondary: form.text("new_secondary"),
            copy_disks: form.switch("copy_disks"),
            ignore_unmovable: form.switch("ignore_unmovable"),
            fenced: form.switch("fenced"),
            ..Default::default()
        }))
    },
};

pub(crate) const START_MAINTENANCE: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "start-maintenance",
    title: "Start maintenance",
    about: "Drains the node, exempts it from recovery, and moves its instances and the master role away.",
    is_harsh: false,
    row: &ops::NodeMaintenance::ROW,
    fields: &[COPY_DISKS, UNMOVABLE, optional("keep_instances", "Move no instances", "", Kind::Switch)],
    operation: |name, form| {
        Ok(Operation::NodeMaintenance(v1::NodeMaintenance {
            name,
            on: true,
            copy_disks: form.switch("copy_disks"),
            ignore_unmovable: form.switch("ignore_unmovable"),
            keep_instances: form.switch("keep_instances"),
        }))
    },
};

pub(crate) const END_MAINTENANCE: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "end-maintenance",
    title: "End maintenance",
    about: "Returns the node to service. Instances move back only when you balance the cluster.",
    is_harsh: false,
    row: &ops::NodeMaintenance::ROW,
    fields: &[],
    operation: |name, _| {
        Ok(Operation::NodeMaintenance(v1::NodeMaintenance { name, on: false, ..Default::default() }))
    },
};

pub(crate) const START_ROLL: Action = Action {
    scope: Scope::Cluster(Tab::MAINTENANCE),
    name: "start-roll",
    title: "Start roll",
    about: "Empties each node in turn, and runs its scripts in node-roll.d, which may reboot it.",
    is_harsh: true,
    row: &ops::ClusterRoll::ROW,
    fields: &[
        optional(
            "nodes",
            "Nodes",
            "In order, separated by spaces. Leave empty for all online nodes",
            Kind::Text,
        ),
        optional("expect_reboot", "Wait for each host to reboot", "", Kind::Switch),
        UNMOVABLE,
    ],
    operation: |_, form| {
        Ok(Operation::ClusterRoll(v1::ClusterRoll {
            action: "start".to_owned(),
            nodes: form.words("nodes"),
            expect_reboot: form.switch("expect_reboot"),
            ignore_unmovable: form.switch("ignore_unmovable"),
            timeout_s: None,
        }))
    },
};

pub(crate) const RESUME_ROLL: Action = Action {
    scope: Scope::Cluster(Tab::MAINTENANCE),
    name: "resume-roll",
    title: "Resume roll",
    about: "Repeats the step that failed. If that was a script, all of the node's scripts run again.",
    is_harsh: false,
    row: &ops::ClusterRoll::ROW,
    fields: &[],
    operation: |_, form| continue_roll("resume", form),
};

pub(crate) const SKIP_ROLL: Action = Action {
    scope: Scope::Cluster(Tab::MAINTENANCE),
    name: "skip-roll",
    title: "Skip node",
    about: "Continues the roll without running the current node's scripts.",
    is_harsh: false,
    row: &ops::ClusterRoll::ROW,
    fields: &[],
    operation: |_, form| continue_roll("skip", form),
};

pub(crate) const ABORT_ROLL: Action = Action {
    scope: Scope::Cluster(Tab::MAINTENANCE),
    name: "abort-roll",
    title: "Abort roll",
    about: "Ends the roll after its running job. A node in maintenance stays in it.",
    is_harsh: false,
    row: &ops::ClusterRoll::ROW,
    fields: &[],
    operation: |_, _| {
        Ok(Operation::ClusterRoll(v1::ClusterRoll { action: "abort".to_owned(), ..Default::default() }))
    },
};

pub(crate) const RENEW: Action = Action {
    scope: Scope::Object(Tab::NODES),
    name: "renew-certificate",
    title: "Renew certificate",
    about: "Gives the node a new certificate. Guests are not affected.",
    is_harsh: false,
    row: &ops::CertificatesRenew::ROW,
    fields: &[],
    operation: |name, _| {
        Ok(Operation::CertificatesRenew(v1::CertificatesRenew { nodes: vec![name], new_ca: false }))
    },
};

pub(crate) const REPAIR: Action = Action {
    scope: Scope::Cluster(Tab::JOBS),
    name: "repair-job",
    title: "Repair job",
    about: "Retries what the job could not undo on its nodes, and frees its locks.",
    is_harsh: false,
    row: &ops::JobRepair::ROW,
    fields: &[required("job", "Job", "", Kind::Fixed)],
    operation: |_, form| {
        Ok(Operation::JobRepair(v1::JobRepair { job: form.number("job")?.unwrap_or_default() }))
    },
};
