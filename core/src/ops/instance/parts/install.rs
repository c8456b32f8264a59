//! The operating system of an instance: its image or definition, its parameters and its cloud-init settings.

use std::net::IpAddr;

use uuid::Uuid;

use crate::{
    calls::{Call, Dumps, MasterCall, NodeCall, OsContext},
    cloud_init::{CloudInit, CloudInitChange, SshKey},
    model::{Cluster, Instance},
    names::OsName,
    ops::{Plan, Refusal, os},
    params::{OsParams, ParamChange, PrivateOsParams, SecretOsParams},
    spec::GuestSpec,
};

/// With the default of 128 MiB, Debian's kernel hangs after its boot loader without a message.
const CLOUD_MEMORY_MIB_MIN: u64 = 256;

/// Gives an instance an OS. An uploaded image takes precedence over a definition of the same name.
pub(crate) fn set_os(cluster: &Cluster, instance: &mut Instance, os: &OsName) -> Result<(), Refusal> {
    instance.os_is_image = cluster.images.contains_key(&os.base());
    if instance.os_is_image && os.variant().is_some() {
        return Err(Refusal::invalid(format!("{} is an image, and has no variants", os.base())));
    }
    refuse_iso(cluster, os)?;
    instance.os = os.clone();
    Ok(())
}

fn refuse_iso(cluster: &Cluster, os: &OsName) -> Result<(), Refusal> {
    if cluster.images.get(os).is_some_and(|image| image.is_iso()) {
        return Err(Refusal::invalid(format!(
            "{os} is an ISO image, not a disk: boot from it with -o none -H cdrom_image_path={os},boot_order=cdrom"
        )));
    }
    Ok(())
}

/// Changes the instance's own OS parameters.
pub(crate) fn change_params(
    instance: &mut Instance,
    public: &ParamChange<OsParams>,
    private: &ParamChange<PrivateOsParams>,
) -> Result<(), Refusal> {
    let own = &mut instance.params;
    os::params::change((&mut own.os, public), (&mut own.os_private, private))
}

/// Whether an installation enables cloud-init although the user has not asked for it.
pub(crate) fn implies_cloud_init(cluster: &Cluster, instance: &Instance) -> bool {
    instance.os_is_image || (!instance.os.is_none() && !cluster.defaults.ssh_keys.is_empty())
}

/// Changes the instance's cloud-init settings. New user data gets `fresh_id`, because cloud-init would not run it otherwise.
/// The seed's vendor data applies keys at every boot.
pub(crate) fn change_cloud_init(
    instance: &mut Instance,
    change: &CloudInitChange,
    is_implied: bool,
    fresh_id: Uuid,
) -> Result<(), Refusal> {
    let before = instance.cloud_init.take();
    if !change.enabled.unwrap_or(before.is_some() || change.has_content() || is_implied) {
        if change.has_content() {
            return Err(Refusal::invalid(
                "SSH keys and user data need cloud-init: omit --no-cloud-init".to_owned(),
            ));
        }
        return Ok(());
    }
    let mut seed = before.unwrap_or_else(|| Box::new(CloudInit::new(fresh_id)));
    if let Some(keys) = &change.ssh_keys {
        seed.ssh_keys = SshKey::unique(keys);
    }
    if let Some(data) = &change.user_data {
        if !data.is_empty() && *data != seed.user_data {
            seed.id = fresh_id;
        }
        seed.user_data = data.clone();
    }
    instance.cloud_init = Some(seed);
    Ok(())
}

/// Makes the copy of a guest a new machine for cloud-init, which then generates its SSH host keys. The source's user data would
/// run again on the copied disks, so it is dropped. Returns whether there was any.
pub(crate) fn renew_identity(copy: &mut Instance) -> bool {
    let Some(seed) = &mut copy.cloud_init else { return false };
    seed.id = copy.uuid;
    !std::mem::take(&mut seed.user_data).is_empty()
}

/// Says what a change of the cloud-init settings does to an installed guest, and when.
pub(crate) fn cloud_init_warnings(before: &Instance, after: &Instance) -> Vec<String> {
    let (name, mut warnings) = (&after.name, Vec::new());
    let (old, new) = (before.cloud_init.as_deref(), after.cloud_init.as_deref());
    if new.is_some_and(|new| old.is_none_or(|old| old.id != new.id)) {
        warnings.push(format!(
            "at the next start of {name}, cloud-init repeats its first-boot setup: it runs the user data, and generates new \
             SSH host keys"
        ));
    }
    match (old, new) {
        (Some(old), Some(new)) if after.up && old.keys_digest() != new.keys_digest() => warnings.push(format!(
            "{name} accepts its previous SSH keys until its next start: run gnt-instance reboot -t full {name}"
        )),
        (Some(old), None) if !old.ssh_keys.is_empty() => {
            warnings.push(format!("without a seed, the guest of {name} keeps the SSH keys that it has"));
        }
        _ => {}
    }
    warnings
}

/// Keeps the interface names that the seed has given to the NICs of `before`.
pub(crate) fn keep_interface_names(cluster: &Cluster, before: &Instance, after: &mut Instance) {
    let [old, new] = [before, &*after].map(|instance| GuestSpec::of(cluster, instance).nics);
    if let Some(seed) = after.cloud_init.as_mut().filter(|_| before.cloud_init.is_some()) {
        seed.interfaces.follow(&old, &new);
    }
}

/// Checks that the OS can be installed, and returns warnings about a cloud image that nobody could use.
pub(crate) fn check(
    cluster: &Cluster,
    instance: &Instance,
    secret: &SecretOsParams,
) -> Result<Vec<String>, Refusal> {
    secret.check_present()?;
    if !instance.os_is_image {
        return Ok(Vec::new());
    }
    let (name, os) = (&instance.name, &instance.os);
    let image = cluster.images.get(os).ok_or_else(|| {
        Refusal::not_found(format!(
            "image {os} has been removed: add it again, or specify another OS with -o"
        ))
        .about("image", os)
    })?;
    refuse_iso(cluster, os)?;
    let (needed, found) = (image.content.disk_mib_min(), instance.disk_size_mib(0));
    if found < needed {
        return Err(Refusal::invalid(format!(
            "image {os} does not fit on disk 0: it needs {needed}M, and the disk has {found}M"
        )));
    }
    let has_no_login = |seed: &CloudInit| {
        seed.ssh_keys.is_empty() && seed.user_data.is_empty() && cluster.defaults.ssh_keys.is_empty()
    };
    let mut warnings = Vec::new();
    if instance.cloud_init.as_deref().is_some_and(has_no_login) {
        warnings.push(format!(
            "{name} gets no SSH key, so a cloud image lets nobody log in: specify one with --ssh-key FILE, \
             or with ssh_keys in a description"
        ));
    }
    let memory_mib = cluster.be_of(instance).memory_mib();
    if cluster.hypervisor.boots() && memory_mib < CLOUD_MEMORY_MIB_MIN {
        warnings.push(format!(
            "{name} has {memory_mib}M of memory, which is too little for most cloud images: use -m 1G"
        ));
    }
    Ok(warnings)
}

/// Warns of the addresses that a seed cannot configure, unless the instance had them in a seed `before`.
pub(crate) fn address_warnings(
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &Instance,
) -> Vec<String> {
    let unconfigured = |instance: &Instance| -> Vec<IpAddr> {
        let nics = instance.nics.iter().filter(|nic| instance.cloud_init.is_some() && nic.network.is_none());
        nics.filter(|nic| cluster.nic_params_of(instance, nic).mode.has_tap())
            .filter_map(|nic| nic.ip)
            .collect()
    };
    let known = before.map(unconfigured).unwrap_or_default();
    let warn = |ip| {
        format!(
            "cloud-init configures DHCP instead of {ip}, because only a network (network=NAME) supplies a netmask"
        )
    };
    unconfigured(after).into_iter().filter(|ip| !known.contains(ip)).map(warn).collect()
}

/// Adds the step that fetches the instance's image, if it has one. It comes before any disk is created or overwritten.
pub(crate) fn plan_fetch(plan: Plan, cluster: &Cluster, instance: &Instance) -> Plan {
    let image = cluster.images.get(&instance.os).filter(|_| instance.os_is_image).cloned();
    let fetch =
        image.map(|image| Call::Master(MasterCall::ImageFetch { image, node: instance.primary.clone() }));
    fetch.into_iter().fold(plan, Plan::harmless)
}

fn context(cluster: &Cluster, instance: &Instance, secret: &SecretOsParams) -> Box<OsContext> {
    let image = cluster.images.get(&instance.os).filter(|_| instance.os_is_image).cloned();
    Box::new(OsContext { image, secret: secret.clone(), ..OsContext::of(cluster, instance) })
}

/// Returns the call that installs the OS. The installer does not see adopted disks.
pub(crate) fn create(
    cluster: &Cluster,
    instance: &Instance,
    secret: &SecretOsParams,
    reinstall: bool,
) -> Call {
    let (mut guest, context) =
        (Box::new(GuestSpec::of(cluster, instance)), context(cluster, instance, secret));
    guest.disks.retain(|spec| instance.disks.iter().any(|disk| disk.id == spec.id && !disk.is_adopted()));
    Call::Node(instance.primary.clone(), NodeCall::OsCreate { guest, reinstall, context })
}

/// Returns the call in which the definition restores the dumps of a Ganeti export.
pub(crate) fn import(cluster: &Cluster, instance: &Instance, dumps: Dumps) -> Call {
    let mut call = create(cluster, instance, &SecretOsParams::default(), false);
    if let Call::Node(_, NodeCall::OsCreate { context, .. }) = &mut call {
        context.dumps = Some(dumps);
    }
    call
}

/// Adds the step in which the definition verifies the instance's OS parameters, if it has any.
pub(crate) fn plan_verify(
    plan: Plan,
    cluster: &Cluster,
    instance: &Instance,
    secret: &SecretOsParams,
) -> Plan {
    let (params, context) = (cluster.os_params_of(instance), context(cluster, instance, secret));
    let has_params = !params.is_empty() || !context.private.is_empty() || !secret.is_empty();
    if !has_params || instance.os_is_image || instance.os.is_none() {
        return plan;
    }
    let call = NodeCall::OsVerify { os: instance.os.clone(), params, context };
    plan.harmless(Call::Node(instance.primary.clone(), call))
}
