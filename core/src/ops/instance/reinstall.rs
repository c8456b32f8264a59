//! OP_INSTANCE_REINSTALL: reinstalls an OS definition on an instance's disks, destroying their contents.
//!
//! Disk 0 gets a new volume if the trash can keep its old one. A definition also sees the other disks, as they are.

use serde::{Deserialize, Serialize};

use super::parts::install;
use crate::{
    cloud_init::CloudInitChange,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::{InstanceName, OsName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, OsNodes, OsUse, Plan, Properties,
        Refusal, RequiredRole, Row,
        common::{guest, hooks, mirroring, plan_parts, trash, volumes},
        examples,
    },
    params::{OsParams, ParamChange, PrivateOsParams, SecretOsParams},
};

/// The operation that reinstalls a stopped instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceReinstall {
    pub instance: InstanceName,
    /// Another OS definition than its own.
    pub os: Option<OsName>,
    /// For dry runs only: checks an instance that is up as if it had been shut down first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub after_shutdown: bool,
    /// Stored with the instance.
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params: ParamChange<OsParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params_private: ParamChange<PrivateOsParams>,
    #[serde(default, skip_serializing_if = "SecretOsParams::is_empty")]
    pub os_params_secret: SecretOsParams,
    #[serde(default, skip_serializing_if = "CloudInitChange::is_empty")]
    pub cloud_init: CloudInitChange,
    /// Accepts a variant that the OS definition does not list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_variant: bool,
}

impl InstanceReinstall {
    /// Returns a reinstallation without options.
    pub fn new(instance: InstanceName) -> Self {
        InstanceReinstall {
            instance,
            os: None,
            after_shutdown: false,
            os_params: ParamChange::default(),
            os_params_private: ParamChange::default(),
            os_params_secret: SecretOsParams::default(),
            cloud_init: CloudInitChange::default(),
            force_variant: false,
        }
    }

    /// Returns the instance in the state in which the reinstallation will find it.
    fn as_checked(&self, instance: &Instance) -> Instance {
        Instance { up: instance.up && !self.after_shutdown, ..instance.clone() }
    }
}

impl Operation for InstanceReinstall {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_REINSTALL",
        title: "reinstallation of",
        action: "reinstall",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "os", "after_shutdown", "cloud_init"]),
        command: "gnt-instance reinstall",
        hooks1: None,
        hooks2: Some(HookRow::both("instance-reinstall", "OP_INSTANCE_REINSTALL", hooks::INSTANCE_NODES)),
    };
    /// The instance afterwards, and warnings.
    type Checked = (Instance, Vec<String>);

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {
        self.cloud_init.redact();
        self.os_params_private = self.os_params_private.redacted();
        self.os_params_secret.0 = self.os_params_secret.0.redacted();
    }

    fn properties(&self) -> Properties {
        Properties { is_copy: true, ..Properties::default() }
    }

    fn os_use(&self, cluster: &Cluster, _after: Option<&Instance>) -> Option<(OsNodes, OsUse)> {
        let before = cluster.instances.get(&self.instance).filter(|instance| !instance.disks.is_empty())?;
        let (os, private) = (self.os.as_ref(), &self.os_params_private);
        let used = OsUse::of(cluster, before, os, self.force_variant, &self.os_params, private);
        let used = used.with_private(&ParamChange::default(), &self.os_params_secret);
        Some((OsNodes::Named(before.primary.clone()), OsUse { is_required: true, ..used }))
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        let instance = &self.as_checked(instance);
        plan_parts::refuse_up(instance)?;
        if instance.disks.is_empty() {
            return Err(Refusal::invalid(format!("instance {} has no disks to install on", self.instance)));
        }
        if instance.disks[0].is_adopted() {
            return Err(Refusal::invalid(format!(
                "disk 0 of {} is an adopted volume, on which Muster never installs",
                self.instance
            )));
        }
        let os = self.os.clone().unwrap_or_else(|| instance.os.clone());
        if os.is_none() {
            return Err(Refusal::invalid(format!(
                "instance {} has no OS definition: specify one other than none",
                self.instance
            )));
        }
        let mut after = instance.clone();
        // An image that has been removed must not pass for a definition of the same name, unless the user names it.
        if self.os.is_some() || !instance.os_is_image {
            install::set_os(given.cluster, &mut after, &os)?;
        }
        install::change_params(&mut after, &self.os_params, &self.os_params_private)?;
        let is_implied = os != instance.os && install::implies_cloud_init(given.cluster, &after);
        let fresh_id = plan_parts::fresh_uuid(given, plan_parts::OBJECT);
        install::change_cloud_init(&mut after, &self.cloud_init, is_implied, fresh_id)?;
        if trash::has_room_beside(given, &after.primary, &after.disks[0]) {
            let name = plan_parts::fresh_uuid(given, plan_parts::FILES);
            after.disks[0].volume = after.disks[0].volume.sibling(given.cluster.uuid, name, 0);
        }
        guest::check(given.cluster, &after)?;
        let warnings = install::check(given.cluster, &after, &self.os_params_secret)?;
        Ok((after, warnings))
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &Self::Checked) -> Hooks {
        Hooks::instance(given, &self.as_checked(hooks::instance_before(given, &self.instance)))
    }

    fn plan(&self, given: CheckInput<'_>, (instance, warnings): &Self::Checked) -> Plan {
        let (cluster, secret) = (given.cluster, &self.os_params_secret);
        let plan = Plan { warnings: warnings.clone(), ..Plan::new() };
        let mut plan =
            install::plan_verify(install::plan_fetch(plan, cluster, instance), cluster, instance, secret);
        let (old, new) = (&hooks::instance_before(given, &self.instance).disks[0], &instance.disks[0]);
        if new.volume != old.volume {
            plan = volumes::plan_create(plan, &instance.primary, &new.volume, new.size_mib);
            plan = plan.cleanup(volumes::remove(&instance.primary, &old.volume));
        }
        let plan = plan.last(install::create(cluster, instance, secret, true));
        let after = mirroring::left_behind(given.cluster, None, instance);
        mirroring::plan_refresh(plan, given.cluster, instance)
            .edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let instance = examples::instance_name("db1");
        let os = Some(OsName::parse("debian").expect("examples use good names"));
        let os_params = examples::params("release=stable");
        let op = InstanceReinstall {
            os,
            os_params,
            os_params_private: examples::private_params(),
            ..InstanceReinstall::new(instance.clone())
        };
        let image =
            InstanceReinstall { os: Some(examples::image().name), ..InstanceReinstall::new(instance) };
        [op, image].map(|op| (examples::with_image(examples::cluster()), examples::context(), op)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_shutdown_checks_a_running_instance() {
        let (cluster, context) = (examples::cluster(), examples::context());
        let given = CheckInput {
            cluster: &cluster,
            context: &context,
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        let os = Some(OsName::parse("debian").unwrap());
        let op = InstanceReinstall {
            instance: examples::instance_name("web1"),
            os,
            after_shutdown: true,
            ..InstanceReinstall::examples().remove(0).2
        };
        assert!(cluster.instances[&op.instance].up && !op.check(given).unwrap().0.up);
    }

    #[test]
    fn refusals() {
        let check = |name: &str, text: &str| {
            let cluster = examples::cluster();
            let op = InstanceReinstall {
                instance: examples::instance_name(name),
                os: None,
                ..InstanceReinstall::examples().remove(0).2
            };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("web3", "there is no instance web3");
        check("web1", "instance web1 is up: shut it down first");
        check("db1", "instance db1 has no OS definition: specify one other than none");
    }
}
