//! Checks an operation's OS, variant and OS parameters against the definition on the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use muster_core::{
    edit::Edit,
    model::{Cluster, Instance},
    names::{NodeName, OsName, nearest},
    ops::{InstanceAdd, Op, OsModify},
    params::{OsParams, ParamChange, PrivateOsParams, RESET, SecretOsParams},
};
use muster_proto::v1;
use tokio::time::timeout;
use tonic::Status;

use super::protocol::outdated;
use crate::{leader::cluster_handle::ClusterHandle, services::explain};

/// A node is asked for its OS definitions no longer than this: the job will say what is wrong with it.
const OSES_LIMIT: Duration = Duration::from_secs(3);

/// The use that an operation makes of an OS definition.
#[derive(Debug, Clone, PartialEq, Eq)]
struct OsUse {
    os: OsName,
    /// Whether the node must have a valid definition. Otherwise it is checked only if the node has it.
    is_required: bool,
    /// The variant that the definition must list.
    variant: Option<String>,
    /// The parameters that it must list.
    params: BTreeSet<String>,
    /// The names of the private and secret parameters that it must list.
    private: BTreeSet<String>,
    /// Whether the OS is an uploaded image, which needs no definition and takes no parameters.
    is_image: bool,
}

impl OsUse {
    /// Describes the use of an OS that is named in the operation.
    fn named(os: &OsName, force_variant: bool, change: &ParamChange<OsParams>) -> Self {
        let variant = os.variant().filter(|_| !force_variant).map(str::to_owned);
        let set = change.iter().filter(|(_, value)| *value != RESET);
        OsUse {
            os: os.clone(),
            is_required: false,
            variant,
            params: set.map(|(name, _)| name.to_owned()).collect(),
            private: BTreeSet::new(),
            is_image: false,
        }
    }

    /// Adds the names of the private and secret parameters that an operation sets.
    fn with_private(mut self, private: &ParamChange<PrivateOsParams>, secret: &SecretOsParams) -> Self {
        let set = private.iter().filter(|(_, value)| *value != RESET).chain(secret.0.iter());
        self.private.extend(set.map(|(name, _)| name.to_owned()));
        self
    }

    /// Notes whether the name means an image, which takes precedence over a definition.
    fn resolved(self, cluster: &Cluster) -> Self {
        OsUse { is_image: cluster.images.contains_key(&self.os.base()), ..self }
    }

    /// Describes the use of an instance's OS, which `new_os` replaces. Its present variant may have been forced.
    fn of(
        cluster: &Cluster,
        instance: &Instance,
        new_os: Option<&OsName>,
        force_variant: bool,
        change: &ParamChange<OsParams>,
        private: &ParamChange<PrivateOsParams>,
    ) -> Self {
        let os = new_os.unwrap_or(&instance.os);
        let mut used = OsUse::named(os, force_variant || *os == instance.os, change).resolved(cluster);
        used.is_image |= new_os.is_none() && instance.os_is_image;
        if os.base() != instance.os.base() && !os.is_none() {
            let kept = instance.params.os.iter().filter(|(name, _)| change.get(name).is_none());
            used.params.extend(kept.map(|(name, _)| name.to_owned()));
            let kept = instance.params.os_private.iter().filter(|(name, _)| private.get(name).is_none());
            used.private.extend(kept.map(|(name, _)| name.to_owned()));
        }
        used.with_private(private, &SecretOsParams::default())
    }

    fn needs_lists(&self) -> bool {
        self.variant.is_some() || !self.params.is_empty() || !self.private.is_empty()
    }

    /// Checks the variant and the parameters against the lists of a definition. `place` is for example ` on node1`.
    fn check_lists(&self, known: &v1::OsInfo, place: &str) -> Result<(), String> {
        let os = self.os.base();
        if let Some(variant) = self.variant.as_ref().filter(|variant| !known.variants.contains(variant)) {
            let listed = expected(known.variants.iter(), "it has no variants");
            return Err(format!(
                "unknown variant {variant} of OS {os}{place}: {listed}; --force-variant accepts any"
            ));
        }
        let is_unknown = |name: &&String| !known.parameters.keys().any(|key| key.eq_ignore_ascii_case(name));
        let public = self.params.iter().find(is_unknown).map(|name| (name, "-O"));
        match public
            .or_else(|| self.private.iter().find(is_unknown).map(|name| (name, "--os-parameters-private")))
        {
            Some((name, flag)) => {
                let listed = expected(known.parameters.keys(), "it takes no parameters");
                Err(format!(
                    "unknown parameter {name} of OS {os}{place}: {listed}; {flag} {name}=default removes a stored one"
                ))
            }
            None => Ok(()),
        }
    }

    fn check(&self, node: &NodeName, oses: &[v1::OsInfo], images: &[&str]) -> Result<(), String> {
        let os = self.os.base();
        match oses.iter().find(|known| known.name == os.as_str()).map(|known| (known, &known.problem)) {
            Some((known, None)) => self.check_lists(known, &format!(" on {node}")),
            Some(_) | None if !self.is_required => Ok(()),
            Some((_, Some(problem))) => Err(format!("cannot use OS definition {os} on {node}: {problem}")),
            None => {
                let names = oses.iter().map(|known| known.name.as_str()).chain(images.iter().copied());
                let near = nearest(os.as_str(), names).map(|near| format!("; did you mean {near}?"));
                Err(format!("{node} has no OS definition {os}{} (see gnt-os list)", near.unwrap_or_default()))
            }
        }
    }
}

fn expected<'a>(names: impl Iterator<Item = &'a String>, if_none: &str) -> String {
    let names: BTreeSet<&str> = names.map(String::as_str).collect();
    if names.is_empty() {
        if_none.to_owned()
    } else {
        format!("expected one of {}", Vec::from_iter(names).join(", "))
    }
}

/// Returns the use that a creation makes of its OS. An import takes from the export what it does not name.
fn of_add(handle: &ClusterHandle, cluster: &Cluster, op: &Op, add: &InstanceAdd) -> Option<OsUse> {
    let imported = || {
        let edits = explain::prepared_now(handle, cluster, op).ok()?.plan.edits.into_iter();
        edits
            .filter_map(
                |edit| if let Edit::InstancePut { instance } = edit { Some(instance.os) } else { None },
            )
            .next()
    };
    // Unlike the OS of Muster's own export, that of Ganeti's may never have been on this cluster.
    let foreign = add.source.as_ref().filter(|it| it.ganeti.is_some()).and_then(|it| it.found.as_ref());
    let used = match add.os.as_ref().or(foreign.map(|export| &export.os)) {
        Some(os) => OsUse::named(os, add.force_variant, &add.os_params),
        None if add.os_params.is_empty()
            && add.os_params_private.is_empty()
            && add.os_params_secret.is_empty() =>
        {
            return None;
        }
        None => OsUse::named(&imported()?, true, &add.os_params),
    };
    let used = used.with_private(&add.os_params_private, &add.os_params_secret).resolved(cluster);
    Some(OsUse {
        is_required: (add.source.is_none() || foreign.is_some())
            && add.template.has_disks()
            && !add.no_install
            && !add.adopts_first_disk(),
        ..used
    })
}

/// Returns the use that an operation makes of an OS on an instance's primary node.
fn of_instance<'a>(cluster: &'a Cluster, op: &Op) -> Option<(&'a NodeName, OsUse)> {
    if let Op::InstanceReinstall(op) = op {
        let before = cluster.instances.get(&op.instance).filter(|instance| !instance.disks.is_empty())?;
        let used = OsUse::of(
            cluster,
            before,
            op.os.as_ref(),
            op.force_variant,
            &op.os_params,
            &op.os_params_private,
        );
        let used = used.with_private(&ParamChange::default(), &op.os_params_secret);
        Some((&before.primary, OsUse { is_required: true, ..used }))
    } else if let Op::InstanceModify(op) = op {
        let before = cluster.instances.get(&op.instance)?;
        let used = OsUse::of(
            cluster,
            before,
            op.os.as_ref(),
            op.force_variant,
            &op.os_params,
            &op.os_params_private,
        );
        Some((&before.primary, OsUse { is_required: op.os.is_some() && !op.force_variant, ..used }))
    } else {
        None
    }
}

/// Returns the use that a change of defaults makes of an OS. A variant that is in use, or whose defaults are only removed,
/// need not be listed.
fn of_defaults(cluster: &Cluster, op: &OsModify) -> OsUse {
    let only_removes = op
        .hv
        .iter()
        .chain(op.os_params.iter())
        .chain(op.os_params_private.iter())
        .all(|(_, value)| value == RESET);
    let is_in_use = cluster.instances.values().any(|instance| instance.os == op.os);
    OsUse::named(&op.os, only_removes || is_in_use, &op.os_params)
        .with_private(&op.os_params_private, &SecretOsParams::default())
        .resolved(cluster)
}

async fn check_on(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
    used: &OsUse,
) -> Result<(), String> {
    if used.is_image && used.variant.is_some() {
        return Err(format!("{} is an image, and has no variants", used.os.base()));
    }
    if used.is_image || used.os.base().is_none() {
        return used.check_lists(&v1::OsInfo::default(), "");
    }
    if !used.is_required && !used.needs_lists() {
        return Ok(());
    }
    let Ok(client) = handle.nodes.node(node) else { return Ok(()) };
    let Ok(Ok(listed)) = timeout(OSES_LIMIT, client.list_oses()).await else { return Ok(()) };
    match outdated(handle, node).filter(|_| used.needs_lists()) {
        Some(info) => Err(info.needs_upgrade(node, "OS variants and parameters")),
        None => used.check(node, &listed.oses, &Vec::from_iter(cluster.images.keys().map(OsName::as_str))),
    }
}

/// Refuses an OS that the node lacks, and a variant or a parameter that its definition does not list.
pub(super) async fn check(handle: &ClusterHandle, cluster: &Cluster, op: &Op) -> Result<(), Status> {
    let uses: Vec<(&NodeName, OsUse)> = if let Op::InstanceAdd(add) = op {
        Vec::from_iter(add.primary.as_ref().and_then(|node| Some((node, of_add(handle, cluster, op, add)?))))
    } else if let Op::OsModify(modify) = op {
        let used = of_defaults(cluster, modify);
        let nodes =
            cluster.nodes.values().filter(|node| !node.offline && !node.hooks_only).map(|node| &node.name);
        nodes.filter(|node| outdated(handle, node).is_none()).map(|node| (node, used.clone())).collect()
    } else {
        Vec::from_iter(of_instance(cluster, op))
    };
    let checked = join_all(uses.iter().map(|(node, used)| check_on(handle, cluster, node, used))).await;
    checked.into_iter().collect::<Result<(), _>>().map_err(Status::failed_precondition)
}

/// Returns the nodes that could not install a new instance's OS, if its primary node is still to be chosen.
///
/// # Errors
/// If none of them could.
pub(super) async fn unfit_nodes(
    handle: &ClusterHandle,
    cluster: &Cluster,
    op: &Op,
    nodes: &[&NodeName],
) -> Result<BTreeMap<NodeName, String>, Status> {
    let used = if let Op::InstanceAdd(add @ InstanceAdd { primary: None, .. }) = op {
        of_add(handle, cluster, op, add)
    } else {
        None
    };
    let Some(used) = used else { return Ok(BTreeMap::new()) };
    let checked = join_all(nodes.iter().map(|node| check_on(handle, cluster, node, &used))).await;
    if let Some(Err(why)) = checked.first().filter(|_| checked.iter().all(Result::is_err)) {
        return Err(Status::failed_precondition(format!("no node can install {}: {why}", used.os)));
    }
    let unfit = nodes.iter().zip(checked).filter(|(_, checked)| checked.is_err());
    Ok(unfit
        .map(|(node, _)| ((*node).clone(), format!("cannot install {} (see gnt-os diagnose)", used.os)))
        .collect())
}

#[cfg(test)]
mod tests {
    use muster_core::{
        ops::{InstanceModify, examples},
        params::Overrides,
    };

    use super::*;

    fn check(used: &OsUse) -> String {
        let info = |name: &str, variants: &[&str], parameters: &[&str]| v1::OsInfo {
            name: name.to_owned(),
            variants: variants.iter().map(ToString::to_string).collect(),
            parameters: parameters.iter().map(|name| (name.to_string(), String::new())).collect(),
            ..v1::OsInfo::default()
        };
        let oses = [info("debian", &["trixie", "sid"], &["Mirror"]), info("plain", &[], &[])];
        used.check(&NodeName::parse("node1").unwrap(), &oses, &[]).err().unwrap_or_default()
    }

    fn named(os: &str, force_variant: bool, params: &str) -> OsUse {
        OsUse::named(&OsName::parse(os).unwrap(), force_variant, &ParamChange::parse(params).unwrap())
    }

    #[test]
    fn variants_and_parameters_must_be_listed() {
        for (os, force_variant, params, expected) in [
            ("debian", false, "mirror=x,-gone", ""),
            ("debian+sid", false, "", ""),
            ("debian+woody", true, "", ""),
            ("absent+any", false, "any=1", ""),
            (
                "debian+woody",
                false,
                "",
                "unknown variant woody of OS debian on node1: expected one of sid, trixie",
            ),
            ("plain+any", false, "", "unknown variant any of OS plain on node1: it has no variants"),
            (
                "debian+sid",
                true,
                "fs=xfs",
                "unknown parameter fs of OS debian on node1: expected one of Mirror",
            ),
            ("plain", false, "fs=xfs", "unknown parameter fs of OS plain on node1: it takes no parameters"),
        ] {
            assert_eq!(
                check(&named(os, force_variant, params)).split(';').next(),
                Some(expected),
                "{os} {params}"
            );
        }
        let missing = check(&OsUse { is_required: true, ..named("debain+sid", false, "") });
        assert!(missing.starts_with("node1 has no OS definition debain; did you mean debian?"), "{missing}");
    }

    #[test]
    fn private_and_secret_parameters_must_be_listed() {
        let with = |private, secret: &[(&str, &str)]| {
            let secret = SecretOsParams(Overrides::from_pairs(secret.iter().copied()).unwrap());
            check(&named("debian", false, "").with_private(&ParamChange::parse(private).unwrap(), &secret))
        };
        assert_eq!(with("mirror=hunter2,-gone", &[("mirror", "hunter2")]), "");
        for refusal in [with("pass=hunter2", &[]), with("mirror=x", &[("pass", "hunter2")])] {
            assert!(
                refusal.starts_with("unknown parameter pass of OS debian") && !refusal.contains("hunter2"),
                "{refusal}"
            );
        }
    }

    #[test]
    fn a_new_os_must_take_the_parameters_that_the_instance_keeps() {
        let (mut cluster, name) =
            (examples::cluster(), muster_core::names::InstanceName::parse("web1").unwrap());
        let web = cluster.instances.get_mut(&name).unwrap();
        web.os = OsName::parse("debian+forced").unwrap();
        web.params.os = Overrides::from_pairs([("mirror", "x")]).unwrap();
        let modify = |os: Option<&str>, params| {
            let os = os.map(|os| OsName::parse(os).unwrap());
            let os_params = ParamChange::parse(params).unwrap();
            check(
                &of_instance(
                    &cluster,
                    &InstanceModify { os, os_params, ..InstanceModify::new(name.clone()) }.into(),
                )
                .unwrap()
                .1,
            )
        };
        assert_eq!(modify(None, "mirror=y"), "");
        assert!(modify(Some("plain"), "").starts_with("unknown parameter mirror of OS plain"));
        assert_eq!(modify(Some("plain"), "-mirror"), "");
    }
}
