//! Checks an operation's OS, variant and OS parameters against the definition on the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use muster_core::{
    model::Cluster,
    names::{NodeName, nearest},
    ops::{OsNodes, OsUse},
    refusal::Refusal,
};
use muster_proto::{transport::unmet, v1};
use tokio::time::timeout;
use tonic::Status;

use super::subject::Subject;
use crate::leader::cluster_handle::ClusterHandle;

/// A node is asked for its OS definitions no longer than this: the job will say what is wrong with it.
const OSES_LIMIT: Duration = Duration::from_secs(3);

/// Checks the variant and the parameters against the lists of a definition. `place` is for example ` on node1`.
fn check_lists(used: &OsUse, known: &v1::OsInfo, place: &str) -> Result<(), String> {
    let os = used.os.base();
    if let Some(variant) = used.variant.as_ref().filter(|variant| !known.variants.contains(variant)) {
        let listed = expected(known.variants.iter(), "it has no variants");
        return Err(format!(
            "unknown variant {variant} of OS {os}{place}: {listed}; --force-variant accepts any"
        ));
    }
    let is_unknown = |name: &&String| !known.parameters.keys().any(|key| key.eq_ignore_ascii_case(name));
    let public = used.params.iter().find(is_unknown).map(|name| (name, "-O"));
    match public
        .or_else(|| used.private.iter().find(is_unknown).map(|name| (name, "--os-parameters-private")))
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

fn check_listed(used: &OsUse, node: &NodeName, oses: &[v1::OsInfo], images: &[&str]) -> Result<(), Refusal> {
    let os = used.os.base();
    match oses.iter().find(|known| known.name == os.as_str()).map(|known| (known, &known.problem)) {
        Some((known, None)) => check_lists(used, known, &format!(" on {node}")).map_err(Refusal::invalid),
        Some(_) | None if !used.is_required => Ok(()),
        Some((_, Some(problem))) => {
            Err(Refusal::wrong_state(format!("cannot use OS definition {os} on {node}: {problem}"))
                .about("image", &os))
        }
        None => {
            let names = oses.iter().map(|known| known.name.as_str()).chain(images.iter().copied());
            let near = nearest(os.as_str(), names).map(|near| format!("; did you mean {near}?"));
            let text =
                format!("{node} has no OS definition {os}{} (see gnt-os list)", near.unwrap_or_default());
            Err(Refusal::not_found(text).about("image", &os))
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

async fn check_on(
    handle: &ClusterHandle,
    cluster: &Cluster,
    node: &NodeName,
    used: &OsUse,
) -> Result<(), Refusal> {
    if used.is_image && used.variant.is_some() {
        return Err(Refusal::invalid(format!("{} is an image, and has no variants", used.os.base())));
    }
    if used.is_image || used.os.base().is_none() {
        return check_lists(used, &v1::OsInfo::default(), "").map_err(Refusal::invalid);
    }
    if !used.is_required && !used.needs_lists() {
        return Ok(());
    }
    let Ok(client) = handle.nodes.node(node) else { return Ok(()) };
    let Ok(Ok(listed)) = timeout(OSES_LIMIT, client.list_oses()).await else { return Ok(()) };
    let images = cluster.images.values().filter(|image| image.project.is_none());
    check_listed(used, node, &listed.oses, &Vec::from_iter(images.map(|image| image.name.as_str())))
}

/// Refuses an OS that the node lacks, and a variant or a parameter that its definition does not list.
pub(super) async fn check(handle: &ClusterHandle, subject: &Subject<'_>) -> Result<(), Status> {
    let cluster = subject.cluster;
    let Some((nodes, used)) = subject.op.os_use(cluster, subject.instance()) else { return Ok(()) };
    let nodes: Vec<&NodeName> = match &nodes {
        OsNodes::Named(node) => vec![node],
        OsNodes::Chosen => Vec::new(),
        OsNodes::All => {
            let usable = cluster.nodes.values().filter(|node| !node.offline && !node.hooks_only);
            usable.map(|node| &node.name).collect()
        }
    };
    let checked = join_all(nodes.iter().map(|node| check_on(handle, cluster, node, &used))).await;
    checked.into_iter().collect::<Result<(), _>>().map_err(unmet)
}

/// Returns the nodes that could not install a new instance's OS, if its primary node is still to be chosen.
///
/// # Errors
/// If none of them could.
pub(super) async fn unfit_nodes(
    handle: &ClusterHandle,
    subject: &Subject<'_>,
    nodes: &[&NodeName],
) -> Result<BTreeMap<NodeName, String>, Status> {
    let cluster = subject.cluster;
    let Some((OsNodes::Chosen, used)) = subject.op.os_use(cluster, subject.instance()) else {
        return Ok(BTreeMap::new());
    };
    let checked = join_all(nodes.iter().map(|node| check_on(handle, cluster, node, &used))).await;
    if let Some(Err(why)) = checked.first().filter(|_| checked.iter().all(Result::is_err)) {
        return Err(unmet(why.reworded(format!("no node can install {}: {why}", used.os))));
    }
    let unfit = nodes.iter().zip(checked).filter(|(_, checked)| checked.is_err());
    Ok(unfit
        .map(|(node, _)| ((*node).clone(), format!("cannot install {} (see gnt-os diagnose)", used.os)))
        .collect())
}

#[cfg(test)]
mod tests {
    use muster_core::{
        ops::{InstanceModify, Operation, examples},
        params::{Overrides, ParamChange, SecretOsParams},
    };

    use muster_core::names::OsName;

    use super::*;

    fn check(used: &OsUse) -> String {
        let info = |name: &str, variants: &[&str], parameters: &[&str]| v1::OsInfo {
            name: name.to_owned(),
            variants: variants.iter().map(ToString::to_string).collect(),
            parameters: parameters.iter().map(|name| (name.to_string(), String::new())).collect(),
            ..v1::OsInfo::default()
        };
        let oses = [info("debian", &["trixie", "sid"], &["Mirror"]), info("plain", &[], &[])];
        check_listed(used, &NodeName::parse("node1").unwrap(), &oses, &[])
            .err()
            .map(|why| why.message)
            .unwrap_or_default()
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
            let op = InstanceModify { os, os_params, ..InstanceModify::new(name.clone()) };
            check(&op.os_use(&cluster, None).unwrap().1)
        };
        assert_eq!(modify(None, "mirror=y"), "");
        assert!(modify(Some("plain"), "").starts_with("unknown parameter mirror of OS plain"));
        assert_eq!(modify(Some("plain"), "-mirror"), "");
    }
}
