//! The console's actions. Each has its own page, which describes the effect, previews the hook scripts that will run, and takes the
//! confirmation.

use http::{Response, StatusCode};
use maud::{Markup, html};
use muster_core::params::{BeParams, HvParams};
use muster_host::hex_of;
use muster_proto::v1::{
    CancelJobRequest, InstanceFailover, InstanceMigrate, InstanceReboot, InstanceRemove, InstanceShutdown,
    InstanceStart, NodeAdd, NodeEvacuate, NodeModify, RetryJobRequest, SubmitRequest, operation::Operation,
};
use sha2::{Digest, Sha256};

use super::{
    explain,
    forms::{Field, Kind, Suggest},
    instance_forms::{self, BACKEND, HYPERVISOR, NIC},
    instances, job, nodes,
    page::{Page, Tab, document, redirect},
    request::{PageRequest, encoded},
    sessions::{User, secret},
};
use crate::answer::{Body, Refusal};

/// An operation that the console offers, with its form.
pub(crate) struct Action {
    /// Its place below an object, as in `/console/instances/web1/migrate`; without an object its own place.
    pub(crate) name: &'static str,
    /// On its button.
    pub(crate) title: &'static str,
    /// What it does, for who hesitates.
    about: &'static str,
    /// Guests are down meanwhile, or something is gone afterwards.
    is_harsh: bool,
    fields: &'static [Field],
    /// What was entered for the object of this name, as an operation.
    operation: fn(String, &PageRequest) -> Result<Operation, Refusal>,
}

const fn text(name: &'static str, label: &'static str, hint: &'static str, known: Suggest) -> Field {
    Field { name, label, hint, kind: Kind::Text(known) }
}

const fn needed(name: &'static str, label: &'static str, hint: &'static str, known: Suggest) -> Field {
    Field { name, label, hint, kind: Kind::Needed(known) }
}

const fn number(name: &'static str, label: &'static str, hint: &'static str) -> Field {
    Field { name, label, hint, kind: Kind::Number }
}

const fn switch(name: &'static str, label: &'static str, hint: &'static str) -> Field {
    Field { name, label, hint, kind: Kind::Switch }
}

const TARGET: Field = text(
    "node",
    "Target node",
    "Required for diskless instances and those on shared storage; others move to their secondary node",
    Suggest::Nodes,
);
/// Asked for where the node is marked offline.
const FENCED: Field = switch(
    "fenced",
    "I have verified that the node is powered off",
    "If it is still running, its instances will run twice and corrupt their data.",
);

const OF_INSTANCES: &[Action] = &[
    Action {
        name: "start",
        title: "Start",
        about: "Starts the instance on its primary node.",
        is_harsh: false,
        fields: &[
            Field { hint: "For this start only.", ..HYPERVISOR },
            Field { hint: "For this start only.", ..BACKEND },
        ],
        operation: |instance, form| {
            let (hv_params, be_params) =
                (form.parameters::<HvParams>(&HYPERVISOR)?, form.parameters::<BeParams>(&BACKEND)?);
            Ok(Operation::InstanceStart(InstanceStart {
                instance,
                force: false,
                hv_params,
                be_params,
                restart_generation: None,
            }))
        },
    },
    Action {
        name: "shutdown",
        title: "Shut down",
        about: "Requests a clean shutdown, and powers the guest off if it is still running after the timeout.",
        is_harsh: true,
        fields: &[Field {
            name: "timeout",
            label: "Shutdown timeout",
            hint: "",
            kind: Kind::Choice(&[
                ("120", "2 minutes"),
                ("30", "30 seconds"),
                ("600", "10 minutes"),
                ("0", "none: power off immediately"),
            ]),
        }],
        operation: |instance, form| {
            let timeout_s = form.number("timeout")?;
            Ok(Operation::InstanceShutdown(InstanceShutdown {
                instance,
                timeout_s,
                ..InstanceShutdown::default()
            }))
        },
    },
    Action {
        name: "reboot",
        title: "Reboot",
        about: "The instance is briefly unavailable.",
        is_harsh: true,
        fields: &[Field {
            name: "kind",
            label: "Reboot type",
            hint: "",
            kind: Kind::Choice(&[
                ("soft", "soft: reboot the guest OS"),
                ("hard", "hard: reset without a shutdown; unwritten data is lost"),
                ("full", "full: shut down, then start again"),
            ]),
        }],
        operation: |instance, form| {
            let kind = form.value("kind").to_owned();
            Ok(Operation::InstanceReboot(InstanceReboot { instance, kind, shutdown_timeout_s: None }))
        },
    },
    Action {
        name: "migrate",
        title: "Migrate",
        about: "Moves the running instance to another node.",
        is_harsh: false,
        fields: &[TARGET],
        operation: |instance, form| {
            Ok(Operation::InstanceMigrate(InstanceMigrate {
                instance,
                node: form.text("node"),
                ..InstanceMigrate::default()
            }))
        },
    },
    Action {
        name: "failover",
        title: "Fail over",
        about: "Shuts the instance down if it is running, and starts it on another node from the replica there.",
        is_harsh: true,
        fields: &[
            TARGET,
            FENCED,
            switch(
                "ignore_consistency",
                "Fail over even if the replica is out of sync",
                "Writes that the replica missed are lost.",
            ),
        ],
        operation: |instance, form| {
            Ok(Operation::InstanceFailover(InstanceFailover {
                instance,
                ignore_consistency: form.switch("ignore_consistency"),
                fenced: form.switch("fenced"),
                node: form.text("node"),
                shutdown_timeout_s: None,
                placement: Default::default(),
                recover_generation: None,
            }))
        },
    },
    Action {
        name: "modify",
        title: "Modify",
        about: "Changes take effect at the next start.",
        is_harsh: false,
        fields: &[
            text("memory", "Memory in MiB", "Leave empty to keep the current value", Suggest::Nothing),
            text("vcpus", "vCPUs", "Leave empty to keep the current value", Suggest::Nothing),
            HYPERVISOR,
            BACKEND,
        ],
        operation: |instance, form| {
            instance_forms::modification(instance, form).map(Operation::InstanceModify)
        },
    },
    Action {
        name: "remove",
        title: "Remove",
        about: "Permanently deletes the instance, its snapshots and all data on its disks.",
        is_harsh: true,
        fields: &[needed("confirm", "Enter the instance name to confirm", "", Suggest::Nothing)],
        operation: |instance, form| {
            if form.value("confirm") != instance {
                return Err(Refusal::bad(format!("enter {instance} to confirm the removal")));
            }
            Ok(Operation::InstanceRemove(InstanceRemove { instance, shutdown_timeout_s: None }))
        },
    },
];

fn modified(name: String, change: NodeModify) -> Result<Operation, Refusal> {
    Ok(Operation::NodeModify(NodeModify { name, ..change }))
}

const OF_NODES: &[Action] = &[
    Action {
        name: "drain",
        title: "Drain",
        about: "No new instances are placed on the node. Existing instances stay.",
        is_harsh: false,
        fields: &[],
        operation: |name, _| modified(name, NodeModify { drained: Some(true), ..NodeModify::default() }),
    },
    Action {
        name: "undrain",
        title: "Undrain",
        about: "New instances can be placed on the node again.",
        is_harsh: false,
        fields: &[],
        operation: |name, _| modified(name, NodeModify { drained: Some(false), ..NodeModify::default() }),
    },
    Action {
        name: "evacuate",
        title: "Evacuate",
        about: "Moves instances and replicas off the node, each in a separate job. Running instances are migrated.",
        is_harsh: false,
        fields: &[
            Field {
                name: "which",
                label: "What to move",
                hint: "",
                kind: Kind::Choice(&[
                    ("all", "everything"),
                    ("primaries", "primary instances"),
                    ("secondaries", "replicas of other nodes' instances"),
                ]),
            },
            text(
                "new_secondary",
                "New secondary node",
                "Leave empty to use the nodes with the least memory assigned to instances",
                Suggest::Nodes,
            ),
            FENCED,
        ],
        operation: |name, form| {
            Ok(Operation::NodeEvacuate(NodeEvacuate {
                name,
                which: form.value("which").to_owned(),
                new_secondary: form.text("new_secondary"),
                fenced: form.switch("fenced"),
                ..NodeEvacuate::default()
            }))
        },
    },
    Action {
        name: "offline",
        title: "Mark offline",
        about: "For a node that is powered off or about to be. The master stops contacting it, and its hook scripts \
                can no longer deny operations.",
        is_harsh: true,
        fields: &[],
        operation: |name, _| modified(name, NodeModify { offline: Some(true), ..NodeModify::default() }),
    },
    Action {
        name: "online",
        title: "Mark online",
        about: "Returns the node to service.",
        is_harsh: false,
        fields: &[],
        operation: |name, _| modified(name, NodeModify { offline: Some(false), ..NodeModify::default() }),
    },
];

/// Without an object: what is to be made is named in the form.
const NEW: &[Action] = &[
    Action {
        name: "new-instance",
        title: "Create instance",
        about: "",
        is_harsh: false,
        fields: &[
            needed("name", "Name", "", Suggest::Nothing),
            text("primary", "Node", "Leave empty for the best node that has room", Suggest::Nodes),
            Field {
                name: "template",
                label: "Disk",
                hint: "",
                kind: Kind::Choice(&[
                    ("mirror", "mirrored on two nodes: survives the loss of one"),
                    ("file", "on one node"),
                    ("plain", "on one node, in the default LVM pool"),
                    ("rbd", "in the default Ceph pool"),
                    ("ext", "in the default ExtStorage pool"),
                    ("diskless", "none"),
                ]),
            },
            text(
                "secondary",
                "Secondary node",
                "Only for a mirrored disk; leave empty for the best node that has room",
                Suggest::Nodes,
            ),
            text("disk", "Disk size in MiB", "", Suggest::Nothing),
            number("memory", "Memory in MiB", ""),
            number("vcpus", "vCPUs", ""),
            needed("os", "OS", "Type \"none\" for an empty disk", Suggest::Oses),
            text(
                "ssh_key",
                "SSH public key",
                "Optional; the line from a .pub file, which cloud-init installs along with the cluster's default keys",
                Suggest::Nothing,
            ),
            text("network", "Network", "Optional", Suggest::Networks),
            text(
                "ip",
                "IP address",
                "Optional; type \"pool\" for the network's first free address",
                Suggest::Nothing,
            ),
            NIC,
            HYPERVISOR,
            BACKEND,
            switch("no_start", "Do not start the instance", ""),
        ],
        operation: |_, form| Ok(Operation::InstanceAdd(instance_forms::creation(form)?)),
    },
    Action {
        name: "new-node",
        title: "Add node",
        about: "First compare the key on the overview page with the one that `muster-noded join` printed on the host. \
                The key distinguishes this host from any other that uses the same name.",
        is_harsh: false,
        fields: &[needed("name", "Name", "", Suggest::Nothing)],
        operation: |_, form| {
            Ok(Operation::NodeAdd(NodeAdd { name: form.value("name").to_owned(), ..NodeAdd::default() }))
        },
    },
];

/// All that have scripts of their own to be asked: for the form that shows them.
pub(crate) const KINDS: [(&str, &[Action]); 3] =
    [("instances", OF_INSTANCES), ("nodes", OF_NODES), ("", NEW)];

/// The instance or node that an action targets, as shown on the action's page.
#[derive(Default)]
pub(crate) struct Object {
    pub(crate) contents: Markup,
    /// Its node is marked offline.
    pub(crate) is_offline: bool,
}

/// An action with the object of its page.
struct ActionRequest<'a> {
    action: &'static Action,
    kind: &'a str,
    object: &'a str,
}

fn find<'a>(path: &[&'a str]) -> Result<ActionRequest<'a>, Refusal> {
    let (kind, object, name) = match path {
        [name] => ("", "", *name),
        [kind, object, name] => (*kind, *object, *name),
        _ => return Err(Refusal::not_found()),
    };
    let actions =
        KINDS.iter().find(|(known, _)| *known == kind).map(|(_, actions)| *actions).unwrap_or_default();
    let action = actions.iter().find(|action| action.name == name).ok_or_else(Refusal::not_found)?;
    Ok(ActionRequest { action, kind, object })
}

impl ActionRequest<'_> {
    fn address(&self) -> String {
        match self.kind {
            "" => format!("/console/{}", self.action.name),
            kind => format!("/console/{kind}/{}/{}", encoded(self.object), self.action.name),
        }
    }

    fn title(&self) -> String {
        match self.object {
            "" => self.action.title.to_owned(),
            object => format!("{} {object}", self.action.title),
        }
    }

    fn tab(&self) -> Tab {
        match (self.kind, self.action.name) {
            ("nodes", _) | (_, "new-node") => Tab::Nodes,
            _ => Tab::Instances,
        }
    }

    /// Where a person comes from who thinks better of it.
    fn back(&self) -> String {
        match (self.kind, self.tab()) {
            ("", Tab::Nodes) => "/console".to_owned(),
            ("", _) => "/console/instances".to_owned(),
            (kind, _) => format!("/console/{kind}/{}", encoded(self.object)),
        }
    }

    /// Whether all that it can't do without was entered.
    fn is_filled_in(&self, visit: &PageRequest) -> bool {
        self.action
            .fields
            .iter()
            .filter(|field| field.is_needed())
            .all(|field| !visit.value(field.name).is_empty())
    }

    async fn page(&self, visit: &PageRequest, wrong: Option<&str>) -> Result<Page, Refusal> {
        let (mut fields, mut object) = (Vec::new(), Object::default());
        // The script takes the preview alone, again at each change.
        if !visit.has("preview") {
            object = match self.kind {
                "nodes" => nodes::object(visit, self.object).await?,
                "instances" => instances::object(visit, self.object).await?,
                _ => Object::default(),
            };
            for field in self.action.fields {
                if field.name != FENCED.name || object.is_offline {
                    fields.push(field.render(visit).await?);
                }
            }
        }
        let preview = if self.is_filled_in(visit) {
            match (self.action.operation)(self.object.to_owned(), visit) {
                Ok(operation) => explain::preview(visit, operation).await,
                Err(refusal) => html! { p .error { (refusal.explain) } },
            }
        } else {
            html! { p .more { "Fill in the form to see which hook scripts will run first." } }
        };
        // From the form that asks what would run: nothing is done from there.
        let is_question = visit.has("do");
        Ok(Page::still(
            self.title(),
            self.tab(),
            html! {
                h1 { @if is_question { "Hook scripts for: " } (self.title()) }
                @if !self.action.about.is_empty() { p { (self.action.about) } }
                @if let Some(wrong) = wrong { p .error role="alert" { (wrong) } }
                form .card method=(if is_question { "get" } else { "post" }) action=(self.address()) data-check {
                    input type="hidden" name="form" value=(secret()?);
                    @for field in fields { (field) }
                    label { "Reason" input name="reason" value=(visit.value("reason")) maxlength="1024"; small { "Stored with the job and passed to hook scripts" } }
                    div #preview role="status" { (preview) }
                    div .actions {
                        @if visit.may_change() && !is_question { button .(if self.action.is_harsh { "danger" } else { "primary" }) { (self.action.title) } }
                        // Scripts do so at each change.
                        noscript { button formmethod="get" formnovalidate { "Update preview" } }
                        a .button href=(self.back()) { "Back" }
                    }
                }
                (object.contents)
            },
        ))
    }
}

/// The pages that ask for a confirmation.
pub(crate) async fn page(visit: &PageRequest, path: &[&str]) -> Result<Page, Refusal> {
    match path {
        ["jobs", id, "cancel"] => cancel_page(visit, id).await,
        // The same, from the form that shows what would run.
        ["hooks", "explain"] => {
            let (kind, name) = visit.value("do").split_once('/').unwrap_or_default();
            let object = visit.value("of");
            find(&[kind, object, name])?.page(visit, None).await
        }
        path => find(path)?.page(visit, None).await,
    }
}

/// Does what a form asks for, and shows the job.
pub(crate) async fn submit(
    visit: &PageRequest,
    person: &User,
    path: &[&str],
    asked: &str,
) -> Result<Response<Body>, Refusal> {
    if !visit.may_change() {
        return Err(Refusal::new(StatusCode::FORBIDDEN, format!("{} has read-only access", person.name)));
    }
    if let ["jobs", id, "cancel"] = path {
        return cancel(visit, id).await;
    }
    if let ["jobs", id, "retry"] = path {
        let id = job::find(visit, id).await?.id;
        muster_client::answer(visit.master.jobs().retry_job(RetryJobRequest { id })).await?;
        return Ok(redirect(&format!("/console/jobs/{id}"), None));
    }
    let asked_for = find(path)?;
    match carry_out(visit, &asked_for).await {
        Ok(job) => Ok(redirect(&format!("/console/jobs/{job}"), None)),
        Err(refusal) => {
            let page = asked_for.page(visit, Some(&refusal.explain)).await?;
            let mut response = document(visit, &page, person, asked).await;
            *response.status_mut() = refusal.status;
            Ok(response)
        }
    }
}

async fn carry_out(visit: &PageRequest, asked: &ActionRequest<'_>) -> Result<u64, Refusal> {
    let operation = (asked.action.operation)(asked.object.to_owned(), visit)?;
    let request = SubmitRequest {
        operation: Some(muster_proto::v1::Operation { operation: Some(operation) }),
        reason: visit.value("reason").to_owned(),
        // A form that is sent twice makes one job.
        request_id: hex_of(&Sha256::digest(format!("{} {:?}", asked.address(), visit.values))),
        ..SubmitRequest::default()
    };
    Ok(muster_client::submit(&visit.master, request, |_| {}).await?)
}

async fn cancel_page(visit: &PageRequest, id: &str) -> Result<Page, Refusal> {
    let job = job::find(visit, id).await?;
    Ok(Page::still(
        format!("Cancel job {id}"),
        Tab::Jobs,
        html! {
            h1 { "Cancel job " (id) ": " (job.title) }
            p { (job::sentence(&job)) }
            form .card method="post" action={ "/console/jobs/" (job.id) "/cancel" } {
                p { "A running job stops at its next safe point, and its changes are undone." }
                label .switch { input type="checkbox" name="kill" value="yes"; "Kill its scripts and calls immediately" }
                small { "Use this if the job hangs." }
                div .actions { button .danger { "Cancel job" } a .button href={ "/console/jobs/" (job.id) } { "Back" } }
            }
        },
    ))
}

async fn cancel(visit: &PageRequest, id: &str) -> Result<Response<Body>, Refusal> {
    let job = job::find(visit, id).await?.id;
    let request = CancelJobRequest { id: job, kill: visit.switch("kill") };
    muster_client::answer(visit.master.jobs().cancel_job(request)).await?;
    Ok(redirect(&format!("/console/jobs/{job}"), None))
}

/// Links to the pages of some of an object's actions.
pub(crate) fn buttons(kind: &str, object: &str, names: &[&str]) -> Markup {
    let actions = KINDS.iter().filter(|(known, _)| *known == kind).flat_map(|(_, actions)| *actions);
    let mut offered: Vec<_> = actions.filter(|action| names.contains(&action.name)).collect();
    offered.sort_by_key(|action| action.is_harsh);
    html! {
        @for action in offered {
            a .button .danger[action.is_harsh] href={ "/console/" (kind) "/" (encoded(object)) "/" (action.name) } { (action.title) }
        }
    }
}
