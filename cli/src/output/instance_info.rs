//! `gnt-instance info`: Ganeti's keys in Ganeti's order, followed by Muster's own in each mapping.

use std::net::SocketAddr;

use muster_client::fields::{admin_state, hypervisor, is_running, vnc_address, vnc_display};
use muster_core::params::{BeParams, DiskParams, HvParams, NicParams};
use muster_proto::v1::{
    CloudInitInfo, DiskInfo, GuestInterface, InstanceInfo, MirrorInfo, MirrorStatus, NicInfo, RunningGuest,
};

use super::{
    instances::{InstanceRow, health, mirror_word},
    params, text,
    yaml::Yaml,
};

/// The extent of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Without anything that nodes report.
    Configuration,
    Everything,
}

type Entries = Vec<(&'static str, Yaml)>;

/// Returns one instance.
pub(crate) fn yaml(instance: &InstanceRow, scope: Scope) -> Yaml {
    let nics = instance.nics.iter().enumerate().map(|(index, it)| nic(index, it));
    let disks = instance.disks.iter().enumerate().map(|(index, it)| disk(instance, index, it, scope));
    let vnc = vnc_address(instance).filter(|_| scope == Scope::Everything);
    let port = vnc.map_or(Yaml::text_or_none(None), |address| Yaml::number(address.port()));
    let mut entries = vec![
        ("Instance name", Yaml::text(&instance.name)),
        ("UUID", Yaml::text(&instance.uuid)),
        ("Serial number", Yaml::number(instance.serial)),
        ("Creation time", timestamp(instance.created_ms)),
        ("Modification time", timestamp(instance.modified_ms.max(instance.created_ms))),
        ("State", state(instance, scope)),
        ("Nodes", nodes(instance)),
        ("Operating system", Yaml::text(&instance.os)),
        ("Operating system parameters", params::of_os(&instance.os_params)),
        ("Allocated network port", port),
        ("Hypervisor", Yaml::text(hypervisor(&instance.hypervisor))),
    ];
    entries.extend(vnc.map(|address| ("console connection", vnc_connection(instance, address))));
    entries.extend([
        ("Hypervisor parameters", Yaml::map(params::of_instance::<HvParams>(&instance.hv_params))),
        ("Back-end parameters", backend(instance)),
        ("NICs", Yaml::list(nics)),
        ("Disk template", Yaml::text(&instance.disk_template)),
        ("Disks", Yaml::list(disks)),
        ("Tags", Yaml::texts(&instance.tags)),
    ]);
    let has_project = !["", "default"].contains(&instance.project.as_str());
    entries.extend(has_project.then(|| ("Project", Yaml::text(&instance.project))));
    entries.extend(instance.standby.as_ref().map(|held| {
        let text = format!(
            "generation {} of remote {}, from {}",
            held.generation,
            held.remote,
            muster_client::words::text::rfc3339(held.data_ms)
        );
        ("Standby instance", Yaml::text(&text))
    }));
    let lines = instance.notes.lines().map(Yaml::text);
    entries.extend((!instance.notes.is_empty()).then(|| ("Instance notes", Yaml::list(lines))));
    let private = &instance.os_params_private;
    entries.extend((!private.is_empty()).then(|| ("Private OS parameters", Yaml::texts(private))));
    entries.extend(instance.cloud_init.as_ref().map(|seed| ("cloud-init", cloud_init(seed))));
    let store = instance.firmware_store.as_ref();
    entries.extend(store.map(|store| ("UEFI variable store", firmware_store(store, scope))));
    entries.extend(instance.tpm_store.as_ref().map(|store| ("TPM state", firmware_store(store, scope))));
    let snapshots = instance.snapshots.iter().map(|it| Yaml::text(&it.name));
    entries.extend((!instance.snapshots.is_empty()).then(|| ("Snapshots", Yaml::list(snapshots))));
    entries.extend(instance.ganeti_way_back.as_ref().map(|state| ("Way back to Ganeti", Yaml::text(state))));
    entries.extend(instance.blocked_by.map(|job| ("Blocked by job", Yaml::number(job))));
    if scope == Scope::Everything {
        entries.push(("Status", Yaml::text(&instance.status)));
        entries.extend(health::status_details(instance));
        let age = instance.state_age_ms.map(|ms| format!("{} ago", text::duration(ms)));
        entries.push(("Last report", Yaml::text_or_none(age.as_deref())));
        entries.extend(instance.running.iter().flat_map(running));
        entries.extend(health::resource_use(instance));
        // A fake guest has no accelerator, network or agent.
        if let Some(guest) = instance.running.as_ref().filter(|_| instance.hypervisor == "qemu") {
            entries.push(("Guest addresses", guest_addresses(guest)));
            let notes = notes(instance, guest);
            entries.extend((!notes.is_empty()).then(|| ("Notes", Yaml::texts(&notes))));
        }
    }
    Yaml::map(entries)
}

/// Returns a time in Ganeti's form, which YAML reads as UTC.
fn timestamp(ms: u64) -> Yaml {
    match text::rfc3339(ms / 1_000 * 1_000).strip_suffix('Z') {
        Some(time) => Yaml::Scalar(time.replace('T', " ")),
        None => Yaml::text_or_none(None),
    }
}

fn state(instance: &InstanceInfo, scope: Scope) -> Yaml {
    let actual = match (scope, is_running(instance)) {
        (Scope::Configuration, _) | (Scope::Everything, None) => "",
        (Scope::Everything, Some(true)) => ", actual state is up",
        (Scope::Everything, Some(false)) => ", actual state is down",
    };
    Yaml::text(&format!("configured to be {}{actual}", admin_state(instance)))
}

fn nodes(instance: &InstanceRow) -> Yaml {
    let group = |node: &str| instance.context.group_of(node);
    let of_primary = group(&instance.primary).map(|group| format!("{} (UUID {})", group.name, group.uuid));
    let secondary = |node: &String| match group(node) {
        Some(group) => format!("{node} (group {}, group UUID {})", group.name, group.uuid),
        None => node.clone(),
    };
    let secondaries: Vec<String> = instance.secondaries.iter().map(secondary).collect();
    Yaml::list([
        Yaml::map([
            ("primary", Yaml::text(&instance.primary)),
            ("group", Yaml::text_or_none(of_primary.as_deref())),
        ]),
        Yaml::map([("secondaries", Yaml::text_or_null(&secondaries.join(", ")))]),
    ])
}

/// Returns the backend parameters, with Ganeti's `memory` as a second name of `maxmem`.
fn backend(instance: &InstanceInfo) -> Yaml {
    let mut entries = params::of_instance::<BeParams>(&instance.be_params);
    let maxmem = entries.iter().find(|(name, _)| *name == "maxmem").map(|(_, value)| value.clone());
    entries.extend(maxmem.map(|value| ("memory", value)));
    entries.sort_by_key(|(name, _)| *name);
    Yaml::map(entries)
}

/// Returns a device, whose first key holds its index.
fn device(key: String, summary: &str, entries: Entries) -> Yaml {
    let rest = entries.into_iter().map(|(key, value)| (key.to_owned(), value));
    Yaml::map(std::iter::once((key, Yaml::text_or_null(summary))).chain(rest))
}

fn nic(index: usize, nic: &NicInfo) -> Yaml {
    let mut entries = vec![("MAC", Yaml::text(&nic.mac)), ("IP", Yaml::text_or_none(nic.ip.as_deref()))];
    entries.extend(params::of_device::<NicParams>(&nic.params));
    entries.extend([
        ("network", Yaml::text_or_none(nic.network.as_deref())),
        ("UUID", Yaml::text(&nic.uuid)),
        ("name", Yaml::text_or_none(nic.name.as_deref())),
        ("slot", Yaml::text(&nic.slot)),
    ]);
    device(format!("nic/{index}"), "", entries)
}

fn disk(instance: &InstanceInfo, index: usize, disk: &DiskInfo, scope: Scope) -> Yaml {
    let mut own = params::of_device::<DiskParams>(&disk.params);
    own.retain(|(name, _)| *name != "mode");
    let mode = muster_proto::convert::params::resolved::<DiskParams>(&disk.params).mode;
    let mut entries = vec![("access mode", Yaml::text(mode.as_str())), ("logical_id", logical_id(disk))];
    if scope == Scope::Everything {
        entries.push(("on primary", Yaml::text(&format!("{} (N/A:N/A)", disk.uuid))));
        let secondary = disk.mirrors.iter().find(|mirror| mirror.node != instance.primary);
        entries.extend(secondary.map(|mirror| ("on secondary", on_secondary(mirror))));
    }
    entries.extend([
        ("name", Yaml::text_or_none(disk.given_name.as_deref())),
        ("UUID", Yaml::text(&disk.id)),
        ("slot", Yaml::text(&disk.slot)),
        ("serial", Yaml::text(&disk.serial)),
    ]);
    entries.extend(own);
    entries.extend(replicas(disk, scope));
    let summary = format!("{}, size {}", disk.template, text::size(disk.size_mib));
    device(format!("disk/{index}"), &summary, entries)
}

fn logical_id(disk: &DiskInfo) -> Yaml {
    // Pool and volume names have no quotes.
    Yaml::Scalar(format!("['{}', '{}']", disk.pool, disk.volume))
}

fn replicas(disk: &DiskInfo, scope: Scope) -> Option<(&'static str, Yaml)> {
    let replicas = disk.mirrors.iter().map(|mirror| replica(mirror, scope));
    (!disk.mirrors.is_empty()).then(|| ("replicas", Yaml::list(replicas)))
}

fn firmware_store(store: &DiskInfo, scope: Scope) -> Yaml {
    Yaml::map([("logical_id", logical_id(store))].into_iter().chain(replicas(store, scope)))
}

/// Describes a VNC port in Ganeti's words.
fn vnc_connection(instance: &InstanceInfo, address: SocketAddr) -> Yaml {
    let (node, display) = (&instance.primary, vnc_display(address));
    Yaml::text(&match address.ip().is_unspecified() {
        true => format!("vnc to {node}:{} (display {display})", address.port()),
        false => format!("vnc to {address} (node {node}) (display {display})"),
    })
}

fn cloud_init(seed: &CloudInitInfo) -> Yaml {
    let without_data = |key: &String| {
        let mut words = key.splitn(3, ' ');
        Yaml::text(&words.next().into_iter().chain(words.nth(1)).collect::<Vec<_>>().join(" "))
    };
    let user_data = (seed.user_data_bytes > 0).then(|| text::counted(seed.user_data_bytes, "byte"));
    Yaml::map([
        ("instance-id", Yaml::text(&seed.instance_id)),
        ("SSH keys", Yaml::list(seed.ssh_keys.iter().map(without_data))),
        ("user data", Yaml::text_or_none(user_data.as_deref())),
    ])
}

/// Returns the interfaces that the guest's agent reports, or the reason why they are unknown.
fn guest_addresses(guest: &RunningGuest) -> Yaml {
    let Some(report) = &guest.agent else {
        return Yaml::text("unknown (the guest was started without an agent port)");
    };
    let interface = |interface: &GuestInterface| {
        Yaml::map([
            ("name", Yaml::text(&interface.name)),
            ("MAC", Yaml::text_or_none(Some(interface.mac.as_str()).filter(|mac| !mac.is_empty()))),
            ("addresses", Yaml::texts(&interface.addresses)),
        ])
    };
    match &report.problem {
        Some(problem) => Yaml::text(&format!("unknown ({problem})")),
        None => Yaml::list(report.interfaces.iter().map(interface)),
    }
}

pub(super) fn without_kvm(node: &str) -> String {
    format!(
        "it runs without KVM, which is many times slower; check the parameter accel, and /dev/kvm on {node}"
    )
}

/// Names the properties of a running guest that an operator may not expect.
fn notes(instance: &InstanceInfo, guest: &RunningGuest) -> Vec<String> {
    let node = &instance.primary;
    let emulated =
        guest.machine.as_ref().is_some_and(|machine| machine.accel == "tcg").then(|| without_kvm(node));
    let exposed = guest.reaches_node.then(|| {
        format!(
            "its user network lets it reach the local services of {node}; to prevent that, use a bridge or \
             the NIC parameter restrict=true"
        )
    });
    emulated.into_iter().chain(exposed).collect()
}

/// Describes a replica with the words that monitoring scripts for Ganeti look for.
fn on_secondary(mirror: &MirrorInfo) -> Yaml {
    let status = match (mirror.mirror(), mirror.state == "consistent") {
        (MirrorStatus::Syncing, _) => {
            format!("*RECOVERING* {}%, status *DEGRADED*", mirror.percent.unwrap_or(0))
        }
        (MirrorStatus::Ready | MirrorStatus::Unspecified, true) => "in sync, status ok".to_owned(),
        (MirrorStatus::Broken, _) | (_, false) => "status *DEGRADED*".to_owned(),
    };
    Yaml::text(&format!("{} (N/A:N/A) {status}", mirror.uuid))
}

fn replica(mirror: &MirrorInfo, scope: Scope) -> Yaml {
    let activity = match (mirror_word(mirror).filter(|_| scope == Scope::Everything), mirror.percent) {
        (None, _) => String::new(),
        (Some(word), None) => format!(" ({word})"),
        (Some(word), Some(percent)) => format!(" ({word}, {percent} %)"),
    };
    let mut entries = vec![
        ("DISK_ID", Yaml::number(mirror.disk_id)),
        ("node", Yaml::text(&mirror.node)),
        ("state", Yaml::text(&format!("{}{activity}", mirror.state))),
        ("volume", Yaml::text(&mirror.uuid)),
    ];
    if mirror.write_guard {
        entries.push(("write guard", Yaml::text("active")));
    }
    Yaml::map(entries)
}

fn running(guest: &RunningGuest) -> Entries {
    let mut entries = vec![("memory", Yaml::number(guest.memory_mib)), ("vcpus", Yaml::number(guest.vcpus))];
    if let Some(machine) = &guest.machine {
        entries.extend([
            ("machine type", Yaml::text(&machine.machine_type)),
            ("accelerator", Yaml::text(&machine.accel)),
            ("CPU model", Yaml::text(&machine.cpu)),
        ]);
    }
    entries.extend((!guest.disk_io.is_empty()).then(|| ("disk I/O", Yaml::text(&guest.disk_io))));
    for (key, values) in [
        ("hypervisor parameters of this start", &guest.hv_params),
        ("back-end parameters of this start", &guest.be_params),
    ] {
        entries.extend((!values.is_empty()).then(|| (key, params::overrides(values))));
    }
    let pending = guest.pending.iter().map(|change| {
        let values =
            [("running", Yaml::text(&change.running)), ("configured", Yaml::text(&change.configured))];
        (change.field.as_str(), Yaml::map(values))
    });
    let mut all = vec![("Running guest", Yaml::map(entries))];
    all.extend((!guest.pending.is_empty()).then(|| ("Pending changes", Yaml::map(pending))));
    all
}
