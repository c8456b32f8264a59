//! The form that creates an instance. It needs a name and an image; the cluster supplies the rest.

use std::collections::BTreeSet;

use muster_client::suggestions::{default_sizes, default_template, image_mib};
use muster_core::{
    cloud_init::SshKey,
    disk_template::DiskTemplate,
    ops::{self, Operation as _},
    params::{BeParams, HvParams, NicMode, NicParams},
    storage::KINDS,
};
use muster_proto::{
    convert::params::resolved,
    v1::{self, operation::Operation},
};

use super::{
    action::{Action, Scope},
    forms::{
        BACKEND, Field, HYPERVISOR, Kind, NIC, Placeholders, SIZE_HINT, Suggest, optional, required, row,
    },
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(super) const TEMPLATE: Field = optional(
    "template",
    "Storage",
    "",
    Kind::Storage(&[
        ("", "automatic"),
        ("mirror", "mirrored on two nodes: survives the loss of one"),
        ("file", "on one node"),
        ("plain", "on one node, in LVM"),
        ("sharedfile", "in a shared directory"),
        ("rbd", "in Ceph"),
        ("ext", "in ExtStorage"),
        ("diskless", "none"),
    ]),
);
pub(super) const PRIMARY: Field =
    optional("primary", "Node", "Leave empty for the best node that has room", Kind::Name(Suggest::Nodes))
        .privileged();
const FIRST_SSH_PORT: u16 = 2222;
const PLACEMENT: &[Field] = &[
    TEMPLATE,
    optional("pool", "Pool", "Leave empty for the default pool of that storage", Kind::Name(Suggest::Pools)),
    PRIMARY,
    optional("secondary", "Secondary node", "Only for a mirrored disk", Kind::Name(Suggest::Nodes))
        .privileged(),
    optional("tags", "Tags", "Separated by spaces", Kind::Text),
    optional("no_start", "Do not start the instance", "", Kind::Switch),
];

pub(crate) const CREATE: Action = Action {
    scope: Scope::Cluster(Tab::INSTANCES),
    name: "new-instance",
    title: "Create instance",
    about: "Only the name and the image are required.",
    is_harsh: false,
    row: &ops::InstanceAdd::ROW,
    fields: &[
        row(&[
            required("name", "Name", "", Kind::Text),
            required(
                "os",
                "Image",
                "An image, an OS definition, or \"none\" for an empty disk",
                Kind::Name(Suggest::Oses),
            ),
            optional("project", "Project", "", Kind::Project),
        ]),
        optional(
            "iso",
            "Boot from the ISO image",
            "After the installation, remove it with “Change CD-ROM”",
            Kind::Fixed,
        ),
        optional(
            "ssh_key",
            "SSH public keys",
            "One on each line. cloud-init installs them along with the cluster's default keys",
            Kind::Lines,
        ),
        row(&[
            optional("memory", "Memory", SIZE_HINT, Kind::Text),
            optional("vcpus", "vCPUs", "", Kind::Text),
            optional("disk", "Disk size", SIZE_HINT, Kind::Text),
        ]),
        row(&[
            optional(
                "network",
                "Network",
                "With \"none\", the NIC parameters set the connection",
                Kind::Name(Suggest::Networks),
            ),
            optional(
                "ip",
                "IP address",
                "\"pool\" for the network's first free address, or \"none\"",
                Kind::Text,
            ),
        ]),
        optional("placement", "Storage and placement", "", Kind::Group(PLACEMENT)),
        NIC,
        HYPERVISOR,
        BACKEND,
    ],
    operation: |_, form| creation(form).map(Operation::InstanceAdd),
};

/// Returns the values of the fields that are left empty.
pub(super) async fn defaults(form: &PageRequest) -> Result<Placeholders, Refusal> {
    let (cluster, oses) = (&form.data.cluster, form.data.oses_of_master().await?);
    let [memory, vcpus, disk] = default_sizes(cluster, image_mib(&oses, form.value("os")));
    let exact =
        |mib: u64| if mib.is_multiple_of(1024) { format!("{}G", mib / 1024) } else { format!("{mib}M") };
    let project_pool = project_pool(form).await;
    let template = match form.text("pool").or(project_pool.clone()) {
        _ if form.switch("secondary") => DiskTemplate::Mirror,
        Some(pool) => template_of_pool(form, &pool).await.unwrap_or(default_template(cluster)),
        None => default_template(cluster),
    };
    // A value that equals the cluster's stays inherited.
    let inherited = resolved::<BeParams>(&cluster.be_params);
    let defaults = [
        ("template", template.as_str().to_owned(), true),
        ("memory", exact(memory), !form.switch("be.maxmem") && memory != inherited.memory_mib()),
        ("vcpus", vcpus.to_string(), !form.switch("be.vcpus") && vcpus != u64::from(inherited.vcpus.0)),
        ("disk", exact(disk), form.value("template") != "diskless"),
    ];
    Ok(defaults
        .into_iter()
        .filter(|(.., applies)| *applies)
        .map(|(name, value, _)| (name.to_owned(), value))
        .chain(project_pool.map(|pool| ("pool".to_owned(), pool)))
        .chain(connection(form).await?.into_iter().map(|(name, value)| (name.to_owned(), value)))
        .collect())
}

/// Returns the first pool of a project that may use only some, unless the form chooses the storage.
async fn project_pool(form: &PageRequest) -> Option<String> {
    if form.switch("template") || form.switch("secondary") {
        return None;
    }
    project(form).await?.pools.filter(|pools| !pools.all)?.names.into_iter().next()
}

/// Returns the project that the form names, or a member's first one.
async fn project(form: &PageRequest) -> Option<v1::ProjectInfo> {
    let own = form.roles().operated().next().filter(|_| form.roles().is_restricted());
    form.data.project(&form.text("project").or(own.map(str::to_owned))?).await.ok()
}

async fn template_of_pool(form: &PageRequest, name: &str) -> Option<DiskTemplate> {
    let listed = form.data.pools().await?.ok()?;
    let pool = listed.pools.iter().filter_map(|it| it.pool.as_ref()).find(|pool| pool.name == name)?;
    KINDS.iter().find(|kind| kind.name == pool.kind).map(|kind| kind.template)
}

/// Parses the public keys on the lines of a text.
pub(super) fn ssh_keys(text: &str) -> Result<v1::TextList, Refusal> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let items: Result<Vec<String>, _> = lines.map(|line| SshKey::parse(line).map(Into::into)).collect();
    Ok(v1::TextList { items: items.map_err(|why| Refusal::bad(why.to_string()))? })
}

/// Returns the values that make a new guest reachable: a network with an address, or else a forwarded SSH port.
async fn connection(form: &PageRequest) -> Result<Vec<(&'static str, String)>, Refusal> {
    let pool = ("ip", "pool".to_owned());
    if form.value("network") == "none" || form.switch("nic.mode") || form.switch("nic.link") {
        return Ok(Vec::new());
    }
    if form.switch("network") {
        return Ok(vec![pool]);
    }
    let (data, is_restricted) = (&form.data, form.roles().is_restricted());
    if !is_restricted && resolved::<NicParams>(&data.cluster.nic_params).mode != NicMode::User {
        return Ok(Vec::new());
    }
    let mut networks = data.networks().await?;
    networks.retain(|it| !it.groups.is_empty());
    if let Some(allowed) = project(form).await.and_then(|it| it.networks).filter(|it| !it.all) {
        networks.retain(|it| allowed.names.contains(&it.name));
    }
    // A member has no other way in. An admin chooses among several networks.
    if let Some(network) = networks.first().filter(|_| is_restricted || networks.len() == 1) {
        return Ok(vec![("network", network.name.clone()), pool]);
    }
    if is_restricted || !form.switch("ssh_key") && data.cluster.ssh_keys.is_empty() {
        return Ok(Vec::new());
    }
    let nics = data.whole_instances().await?.into_iter().flat_map(|it| it.nics);
    let taken =
        BTreeSet::from_iter(nics.filter_map(|nic| Some(resolved::<NicParams>(&nic.params).ssh_port?.0)));
    let free = (FIRST_SSH_PORT..).take(taken.len() + 1).find(|port| !taken.contains(&(*port).into()));
    Ok(Vec::from_iter(free.map(|port| ("nic.ssh_port", port.to_string()))))
}

fn creation(form: &PageRequest) -> Result<v1::InstanceAdd, Refusal> {
    let (values, keys) = (form.parameters::<NicParams>(&NIC)?, ssh_keys(form.value("ssh_key"))?);
    let (memory, vcpus) = (form.size("memory")?, form.number("vcpus")?);
    // In the request, zero would select the default.
    if memory == Some(0) || vcpus == Some(0) {
        return Err(Refusal::bad("memory and vCPUs cannot be 0; leave a field empty for its default"));
    }
    let mut hv_params = form.parameters::<HvParams>(&HYPERVISOR)?;
    if let Some(iso) = form.text("iso") {
        hv_params.entry("cdrom_image_path".to_owned()).or_insert(iso);
        hv_params.entry("boot_order".to_owned()).or_insert_with(|| "cdrom".to_owned());
    }
    Ok(v1::InstanceAdd {
        name: form.value("name").to_owned(),
        primary: form.value("primary").to_owned(),
        os: form.value("os").to_owned(),
        project: form.text("project"),
        secondary: form.text("secondary"),
        network: form.text("network").filter(|it| it != "none"),
        pool: form.text("pool"),
        disk_template: form.value("template").to_owned(),
        disk_size_mib: form.size("disk")?.unwrap_or_default(),
        memory_mib: memory.unwrap_or_default(),
        vcpus: vcpus.unwrap_or_default(),
        ip: form.text("ip").filter(|it| it != "none"),
        tags: form.words("tags"),
        no_start: form.switch("no_start"),
        nics: if values.is_empty() { Vec::new() } else { vec![v1::DeviceSettings { values }] },
        hv_params,
        be_params: form.parameters::<BeParams>(&BACKEND)?,
        cloud_init: (!keys.items.is_empty())
            .then(|| v1::CloudInitChange { ssh_keys: Some(keys), ..Default::default() }),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use muster_core::{ipolicy::Limit, params::Overrides};
    use muster_proto::convert::query::cluster_info;

    use super::*;

    #[test]
    fn defaults_follow_the_cluster_its_policy_and_the_image() {
        let mut cluster = ops::examples::cluster();
        let plain = cluster_info(&cluster);
        assert_eq!(
            (default_sizes(&plain, 0), default_template(&plain)),
            ([1024, 1, 10_240], DiskTemplate::Mirror)
        );
        assert_eq!(default_template(&v1::ClusterInfo { nodes: 1, ..plain }), DiskTemplate::File);
        cluster.defaults.be = Overrides::from_pairs([("maxmem", "4G")]).unwrap();
        cluster.defaults.ipolicy.std.insert(Limit::CpuCount, 2);
        cluster.defaults.ipolicy.disk_templates = Some(vec!["rbd".into(), "sharedfile".into()]);
        let own = cluster_info(&cluster);
        assert_eq!(
            (default_sizes(&own, 20_480), default_template(&own)),
            ([4096, 2, 20_480], DiskTemplate::SharedFile)
        );
    }
}
