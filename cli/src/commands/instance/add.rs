//! Implementation of `gnt-instance add`: the cluster's defaults before the job, and the next steps after it.

use muster_client::{Master, answer, suggestions};
use muster_core::{
    devices::DiskSettings,
    disk_template::DiskTemplate,
    names::InstanceName,
    ops::InstanceAdd,
    params::{BeParams, ParamError},
    text,
};
use muster_proto::{
    convert::params::resolved,
    v1::{ClusterInfo, GetClusterRequest, ListInstancesRequest, ListNodeOsesRequest},
};

use crate::{
    args::{ConnectionFlags, NewInstance, with_shorthand},
    commands::hardware,
    exit::Failure,
    output::{next_steps, note},
};

/// Completes a creation that has no disk template, as the console does.
pub(in crate::commands) async fn with_defaults(
    master: &Master,
    mut add: InstanceAdd,
) -> Result<InstanceAdd, Failure> {
    let cluster = answer(master.queries().get_cluster(GetClusterRequest {})).await?;
    let request = ListNodeOsesRequest { nodes: vec![cluster.master.clone()] };
    let oses = answer(master.queries().list_node_oses(request)).await?;
    let image_mib = add.os.as_ref().map_or(0, |os| suggestions::image_mib(&oses, os.as_str()));
    let chosen = fill(&mut add, &cluster, image_mib)?;
    if !chosen.is_empty() {
        note(&format!("defaults for {}: {}", add.name, chosen.join(", ")));
    }
    Ok(add)
}

/// Chooses the storage of an imported instance, unless the command line does.
pub(in crate::commands) async fn choose_template(
    master: &Master,
    new: &mut NewInstance,
) -> Result<(), Failure> {
    if new.disk_template.is_some() {
        return Ok(());
    }
    let add = hardware::new_instance(new.clone(), None)?;
    if add.secondary.is_some() {
        new.disk_template = Some(DiskTemplate::Mirror);
    } else if add.pool.is_none() {
        let cluster = answer(master.queries().get_cluster(GetClusterRequest {})).await?;
        new.disk_template = Some(suggestions::default_template(&cluster));
    }
    Ok(())
}

/// Fills in what the command line omits, and describes that.
fn fill(add: &mut InstanceAdd, cluster: &ClusterInfo, image_mib: u64) -> Result<Vec<String>, ParamError> {
    let ([memory, vcpus, disk], mut chosen) = (suggestions::default_sizes(cluster, image_mib), Vec::new());
    if add.secondary.is_some() {
        add.template = DiskTemplate::Mirror;
    } else if add.pool.is_none() {
        add.template = suggestions::default_template(cluster);
        chosen.push(format!("template {}", add.template.as_str()));
    }
    let mut default_disk = DiskSettings::from_short_form(Some(disk), None);
    match add.disks.first_mut() {
        Some(first) if first.size_mib.is_some() || first.volume.adopt.is_some() => default_disk.clear(),
        Some(first) => first.size_mib = Some(disk),
        None => add.disks.clone_from(&default_disk),
    }
    chosen.extend((!default_disk.is_empty()).then(|| format!("disk {}", text::size(disk))));
    // A value that equals the cluster's stays inherited.
    let inherited = resolved::<BeParams>(&cluster.be_params);
    for (name, value, inherited, words) in [
        ("maxmem", memory, inherited.memory_mib(), format!("memory {}", text::size(memory))),
        ("vcpus", vcpus, inherited.vcpus.0.into(), format!("vCPUs {vcpus}")),
    ] {
        if add.be.get(name).is_none() {
            add.be = with_shorthand(&add.be, name, (value != inherited).then(|| (name, value.to_string())))?;
            chosen.push(words);
        }
    }
    Ok(chosen)
}

/// Says where the new instance is, and how to reach it. It exists, so a failure to ask is no failure of the command.
pub(in crate::commands) async fn print_next_steps(connection: &ConnectionFlags, name: &InstanceName) {
    let describe = async || {
        let master = Master::connect(connection).await?;
        let cluster = answer(master.queries().get_cluster(GetClusterRequest {})).await?;
        let request = ListInstancesRequest { names: vec![name.to_string()], live: true, ask_agents: false };
        let found = answer(master.queries().list_instances(request)).await?.instances;
        Ok::<_, Failure>(found.first().map(|it| next_steps::lines(it, &cluster)))
    };
    let unknown = || vec![format!("{name} was created; gnt-instance info {name} shows its address")];
    describe().await.ok().flatten().unwrap_or_else(unknown).iter().for_each(|line| note(line));
}
