//! OP_OS_MODIFY: changes the defaults for the instances of an OS definition.

use serde::{Deserialize, Serialize};

use super::params;
use crate::{
    calls::{Call, NodeCall, OsContext},
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Defaults, Instance, InstanceParams, OS_DEFAULTS_MAX, OsDefaults},
    names::OsName,
    ops::{
        CheckInput, ObjectKind, Operation, OsNodes, OsUse, Plan, Refusal, RequiredRole, Row,
        cluster::defaults, common::lookup, examples,
    },
    params::{HvParams, OsParams, ParamChange, PrivateOsParams, RESET, SecretOsParams},
};

/// Most bytes of all OS defaults together: the cluster's record is written with every commit.
const OS_DEFAULTS_BYTES_MAX: usize = 256 * 1024;

/// The operation that changes the defaults of an OS definition, or of one of its variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsModify {
    pub os: OsName,
    pub hv: ParamChange<HvParams>,
    pub os_params: ParamChange<OsParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params_private: ParamChange<PrivateOsParams>,
}

impl OsModify {
    fn changed(&self, before: &Defaults) -> Result<Defaults, Refusal> {
        self.hv.refuse_cluster_only()?;
        let mut after = before.clone();
        let mut new = after.os.remove(&self.os).unwrap_or_default();
        new.hv = new.hv.changed(&self.hv)?;
        params::change((&mut new.params, &self.os_params), (&mut new.private, &self.os_params_private))?;
        if new != OsDefaults::default() {
            after.os.insert(self.os.clone(), new);
        }
        Ok(after)
    }

    /// Returns the call that verifies the new defaults on the master's node, if they set OS parameters.
    fn verify(&self, cluster: &Cluster, defaults: &Defaults) -> Option<Call> {
        let mut changed = self.os_params.iter().chain(self.os_params_private.iter());
        changed.find(|(_, value)| *value != RESET)?;
        lookup::node_with_disks(cluster, &cluster.master).ok()?;
        let (params, private) = defaults.os_params(&self.os, &InstanceParams::default());
        let context = Box::new(OsContext { private, ..OsContext::default() });
        Some(Call::Node(cluster.master.clone(), NodeCall::OsVerify { os: self.os.clone(), params, context }))
    }
}

fn check_size(defaults: &Defaults) -> Result<(), Refusal> {
    let advice = "remove unused ones by setting their parameters to default";
    if defaults.os.len() > OS_DEFAULTS_MAX {
        return Err(Refusal::no_capacity(format!(
            "at most {OS_DEFAULTS_MAX} OS definitions and variants can have defaults: {advice}"
        )));
    }
    let pairs =
        defaults.os.values().flat_map(|os| os.hv.iter().chain(os.params.iter()).chain(os.private.iter()));
    if pairs.map(|(name, value)| name.len() + value.len()).sum::<usize>() > OS_DEFAULTS_BYTES_MAX {
        let limit = OS_DEFAULTS_BYTES_MAX / 1024;
        return Err(Refusal::no_capacity(format!(
            "the defaults of all OS definitions would exceed {limit} KiB: {advice}"
        )));
    }
    Ok(())
}

impl Operation for OsModify {
    const ROW: Row = Row {
        op_id: "OP_OS_MODIFY",
        title: "change of the OS defaults of",
        action: "modify OS",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-os modify",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Defaults;

    fn target(&self) -> String {
        self.os.to_string()
    }

    fn redact(&mut self) {
        self.os_params_private = self.os_params_private.redacted();
    }

    fn os_use(&self, cluster: &Cluster, _after: Option<&Instance>) -> Option<(OsNodes, OsUse)> {
        // A variant that is in use, or whose defaults are only removed, need not be listed.
        let mut changes = self.hv.iter().chain(self.os_params.iter()).chain(self.os_params_private.iter());
        let is_exempt =
            changes.all(|(_, value)| value == RESET) || cluster.instances.values().any(|it| it.os == self.os);
        let used = OsUse::named(&self.os, is_exempt, &self.os_params)
            .with_private(&self.os_params_private, &SecretOsParams::default());
        Some((OsNodes::All, used.resolved(cluster)))
    }

    fn locks(&self) -> Locks {
        // The edit replaces all defaults, as that of OP_CLUSTER_MODIFY does.
        Locks::within_cluster().exclusive(LockName::ClusterParameters)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Defaults, Refusal> {
        if self.hv.is_empty() && self.os_params.is_empty() && self.os_params_private.is_empty() {
            return Err(Refusal::invalid(
                "nothing to change: specify hypervisor parameters (-H) or OS parameters (-O)".to_owned(),
            ));
        }
        let defaults = self.changed(&given.cluster.defaults)?;
        check_size(&defaults)?;
        let after = Cluster { defaults, ..given.cluster.clone() };
        defaults::check(given.cluster, &after)?;
        Ok(after.defaults)
    }

    fn plan(&self, given: CheckInput<'_>, defaults: &Defaults) -> Plan {
        let plan = Plan { warnings: self.hv.warnings(), ..Plan::new() };
        if *defaults == given.cluster.defaults {
            return plan;
        }
        let plan = self.verify(given.cluster, defaults).into_iter().fold(plan, Plan::harmless);
        plan.edit(Edit::DefaultsSet { defaults: Box::new(defaults.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let op = OsModify {
            os: OsName::parse("debian").expect("it is a valid name"),
            hv: ParamChange::parse("nic_type=e1000").expect("it is a valid list"),
            os_params: ParamChange::parse("mirror=deb.example.org").expect("it is a valid list"),
            os_params_private: examples::private_params(),
        };
        vec![(examples::cluster(), examples::context(), op)]
    }
}
