//! The current state of an action's object, as far as its form shows it.

use http::StatusCode;
use maud::{Html, html};
use muster_client::words::text::size;
use muster_core::{
    params::{BeParams, HvParams, NicParams, Params},
    status::InstanceStatus,
};
use muster_proto::{
    convert::params::{resolved, settings},
    v1::{Parameter, ProjectInfo, RemoteSettings},
};

use super::{
    action::{Action, Scope},
    forms::{BACKEND, FENCED, Field, HYPERVISOR, Kind, NIC, Placeholders},
    projects::allowed_text,
    remotes,
    secrets::{PRESENT_PASSWORD, is_own_account},
};
use crate::{
    answer::Refusal,
    console::{
        request::PageRequest,
        ui::{Tab, links, status::instance_table},
    },
};

#[derive(Default)]
pub(super) struct Subject {
    /// The device that the action is about, in words.
    pub(super) device: Option<String>,
    /// The instances that are affected.
    pub(super) contents: Html,
    /// Whether its node is marked offline.
    pub(super) is_offline: bool,
    /// The project of an instance.
    pub(super) project: Option<String>,
    pub(super) placeholders: Placeholders,
    /// Whether the user has no remote to choose.
    lacks_remotes: bool,
}

fn chooses_remote(field: &Field) -> bool {
    field.name == "remote" && !matches!(field.kind, Kind::Fixed)
}

impl Subject {
    pub(super) async fn load(visit: &PageRequest, action: &Action, name: &str) -> Result<Self, Refusal> {
        let mut subject = Self::default();
        let edits_remote = action.row == remotes::EDIT.row;
        if edits_remote || action.fields.iter().any(chooses_remote) {
            let all = visit.data.offsite().await?.remotes;
            subject.lacks_remotes = all.is_empty();
            let edited = all.into_iter().find(|it| edits_remote && it.name == visit.value("name"));
            edited.and_then(|it| it.settings).into_iter().for_each(|it| subject.show_remote(it));
        }
        match action.scope {
            Scope::Object(Tab::INSTANCES) => subject.load_instance(visit, name).await?,
            Scope::Object(Tab::NODES) => {
                let node = visit.data.node(name).await?;
                subject.is_offline = node.offline;
                subject.contents = html! {
                    (instance_table(&visit.data.instances_named(&node.primary_instances).await?))
                    @if let Some(names) = links("instances", &node.secondary_instances) { p { "Replicas of " (names) } }
                };
            }
            Scope::Object(Tab::NETWORKS) => {
                let network = visit.data.network(name).await?;
                subject.show([
                    ("gateway", network.gateway),
                    ("subnet6", network.subnet6),
                    ("gateway6", network.gateway6),
                    ("dns", Some(network.dns.join(" "))),
                    ("security_groups", Some(network.security_groups.join(" "))),
                ]);
            }
            Scope::Object(Tab::FIREWALL) => {
                subject.project = visit.data.security_group(name).await?.0.project
            }
            Scope::Object(Tab::TRASH) => {
                let entry = visit.data.trash().await?.into_iter().find(|entry| entry.uuid == name);
                let entry = entry.ok_or_else(|| {
                    Refusal::new(StatusCode::NOT_FOUND, "the trash no longer has this entry".to_owned())
                })?;
                subject.contents = html! { p { "The trash has " (entry.description) "." } };
                subject.project = Some(entry.project);
            }
            Scope::Object(Tab::PROJECTS) => subject.show_project(visit.data.project(name).await?),
            Scope::Cluster(Tab::INSTANCES) => {
                let cluster = &visit.data.cluster;
                let be = resolved::<BeParams>(&cluster.be_params);
                subject
                    .show([("memory", Some(size(be.memory_mib()))), ("vcpus", Some(be.vcpus.0.to_string()))]);
                subject.show_parameters::<HvParams>(&HYPERVISOR, &cluster.hv_params);
                subject.show_parameters::<NicParams>(&NIC, &cluster.nic_params);
            }
            Scope::Object(_) | Scope::Cluster(_) => {}
        }
        Ok(subject)
    }

    /// Whether the form shows a field that applies only in some states.
    pub(super) fn has_use_for(&self, field: &Field, visit: &PageRequest) -> bool {
        match field.name {
            name if name == FENCED.name => self.is_offline,
            name if name == PRESENT_PASSWORD.name => is_own_account(visit),
            _ => !(self.lacks_remotes && chooses_remote(field)),
        }
    }

    async fn load_instance(&mut self, visit: &PageRequest, name: &str) -> Result<(), Refusal> {
        let instance = visit.data.instance(name).await?;
        self.is_offline = instance.status == InstanceStatus::NodeOffline.as_str();
        self.project = Some(instance.project.clone());
        let keys = instance.cloud_init.as_ref().map(|it| it.ssh_keys.join("\n"));
        self.show([
            ("notes", Some(instance.notes.clone())),
            ("ssh_keys", keys),
            ("os", Some(instance.os.clone())),
        ]);
        self.show([("memory", Some(size(instance.memory_mib))), ("vcpus", Some(instance.vcpus.to_string()))]);
        self.show_parameters::<HvParams>(&HYPERVISOR, &instance.hv_params);
        self.show_parameters::<BeParams>(&BACKEND, &instance.be_params);
        let device = visit.value("device");
        if let Some(disk) = instance.disks.iter().find(|disk| disk.id == device) {
            self.device = Some(format!("Disk {}: {} in pool {}", disk.name, size(disk.size_mib), disk.pool));
        } else if let Some((index, nic)) =
            instance.nics.iter().enumerate().find(|(_, nic)| nic.uuid == device)
        {
            self.device = Some(format!("NIC {index}: {}", nic.mac));
            self.show([
                ("network", nic.network.clone()),
                ("ip", nic.ip.clone()),
                ("mac", Some(nic.mac.clone())),
                ("name", nic.name.clone()),
            ]);
            self.show_parameters::<NicParams>(&NIC, &nic.params);
        } else if !device.is_empty() {
            return Err(Refusal::new(
                StatusCode::NOT_FOUND,
                format!("{name} has no device with the UUID {device:?}"),
            ));
        }
        self.contents = instance_table(&[instance]);
        Ok(())
    }

    fn show_remote(&mut self, remote: RemoteSettings) {
        let count = |kept: Option<u32>| kept.map(|it| it.to_string());
        self.show([
            ("location", remote.location),
            ("node", remote.node),
            ("keep_daily", count(remote.keep_daily)),
            ("keep_weekly", count(remote.keep_weekly)),
            ("keep_monthly", count(remote.keep_monthly)),
        ]);
    }

    fn show_project(&mut self, project: ProjectInfo) {
        let quota = project.quota.unwrap_or_default();
        self.show([
            ("description", Some(project.description)),
            ("instances", quota.instances.map(|it| it.to_string())),
            ("vcpus", quota.vcpus.map(|it| it.to_string())),
            ("memory", quota.memory_mib.map(size)),
            ("disk", quota.disk_mib.map(size)),
            ("image", quota.image_mib.map(size)),
            ("backup", quota.backup_mib.map(size)),
        ]);
        let lists = [
            ("networks", project.networks),
            ("pools", project.pools),
            ("images", project.images),
            ("node_groups", project.node_groups),
            ("remotes", project.remotes),
            ("abilities", project.abilities),
        ];
        self.show(lists.map(|(field, names)| (field, Some(allowed_text(names.as_ref())))));
    }

    fn show<const N: usize>(&mut self, values: [(&str, Option<String>); N]) {
        self.placeholders
            .extend(values.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    }

    fn show_parameters<T: Params>(&mut self, section: &Field, set: &[Parameter]) {
        self.placeholders.extend(
            settings::<T>(set).into_iter().map(|it| (format!("{}.{}", section.name, it.def.name), it.value)),
        );
    }
}
