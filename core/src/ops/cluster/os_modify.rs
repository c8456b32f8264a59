//! OP_OS_MODIFY: changes the defaults for the instances of an OS definition.

use serde::{Deserialize, Serialize};

use super::defaults;
use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Defaults, OS_DEFAULTS_MAX, OsDefaults},
    names::OsName,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, Row, Submitter, examples},
    params::{HvParams, OsParams, ParamChange, ParamError},
};

/// Most bytes of all OS defaults together: the cluster's record is written with every commit.
const OS_DEFAULTS_BYTES_MAX: usize = 256 * 1024;

/// The operation that changes the defaults of an OS definition, or of one of its variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsModify {
    pub os: OsName,
    pub hv: ParamChange<HvParams>,
    pub os_params: ParamChange<OsParams>,
}

impl OsModify {
    fn changed(&self, before: &Defaults) -> Result<Defaults, ParamError> {
        self.hv.refuse_cluster_only()?;
        let mut after = before.clone();
        let old = after.os.remove(&self.os).unwrap_or_default();
        let new = OsDefaults { hv: old.hv.changed(&self.hv)?, params: old.params.changed(&self.os_params)? };
        if new != OsDefaults::default() {
            after.os.insert(self.os.clone(), new);
        }
        Ok(after)
    }
}

fn check_size(defaults: &Defaults) -> Result<(), Refusal> {
    let advice = "remove unused ones by setting their parameters to default";
    if defaults.os.len() > OS_DEFAULTS_MAX {
        return Err(Refusal(format!(
            "at most {OS_DEFAULTS_MAX} OS definitions and variants can have defaults: {advice}"
        )));
    }
    let pairs = defaults.os.values().flat_map(|os| os.hv.iter().chain(os.params.iter()));
    if pairs.map(|(name, value)| name.len() + value.len()).sum::<usize>() > OS_DEFAULTS_BYTES_MAX {
        let limit = OS_DEFAULTS_BYTES_MAX / 1024;
        return Err(Refusal(format!(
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
        submitter: Submitter::Admin,
        command: "gnt-os modify",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Defaults;

    fn target(&self) -> String {
        self.os.to_string()
    }

    fn locks(&self) -> Locks {
        // The edit replaces all defaults, as that of OP_CLUSTER_MODIFY does.
        Locks::within_cluster().exclusive(LockName::ClusterParameters)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Defaults, Refusal> {
        if self.hv.is_empty() && self.os_params.is_empty() {
            return Err(Refusal(
                "nothing to change: specify hypervisor parameters (-H) or OS parameters (-O)".to_owned(),
            ));
        }
        let defaults = self.changed(&given.cluster.defaults).map_err(|why| Refusal(why.0))?;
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
        plan.edit(Edit::DefaultsSet { defaults: Box::new(defaults.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let op = OsModify {
            os: OsName::parse("debian").expect("it is a valid name"),
            hv: ParamChange::parse("nic_type=e1000").expect("it is a valid list"),
            os_params: ParamChange::parse("mirror=deb.example.org").expect("it is a valid list"),
        };
        vec![(examples::cluster(), examples::context(), op)]
    }
}
