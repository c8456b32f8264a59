//! Queries of node groups, networks and tags, answered from the configuration alone.

use muster_core::{
    groups::Group,
    model::Cluster,
    names::{GroupName, InstanceName, NetworkName, NodeName},
    networks::Network,
    tags::{TagObject, tag_matches},
};
use muster_proto::{
    convert::{
        group::{found_tags, group_info, network_info},
        message::tag_object,
    },
    v1,
};
use regex_lite::{Regex, RegexBuilder};
use tonic::Status;

use super::query::unknown;

/// Longest regular expression in bytes.
const REGEX_BYTES_MAX: usize = 1024;
/// Largest compiled expression in bytes. Matching takes time in proportion to it, for every tag of the cluster.
const COMPILED_BYTES_MAX: usize = 16 * 1024;
/// Characters that no tag has, and that therefore mark a pattern as a regular expression.
const REGEX_SIGNS: [char; 6] = ['^', '$', '\\', '[', '(', '|'];

/// The groups that are named, or all.
pub(super) fn groups(cluster: &Cluster, names: &[String]) -> Result<Vec<v1::GroupInfo>, Status> {
    let mut known: Vec<&Group> = cluster.groups.values().collect();
    known.sort_by(|one, other| one.name.cmp(&other.name));
    let found = if names.is_empty() {
        known
    } else {
        let find = |text: &String| {
            let name = GroupName::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))?;
            let known = || cluster.groups.values().map(|group| group.name.as_str());
            cluster.group_named(&name).ok_or_else(|| unknown("group", text, known()))
        };
        names.iter().map(find).collect::<Result<_, _>>()?
    };
    Ok(found.into_iter().map(|group| group_info(cluster, group)).collect())
}

/// The networks that are named, or all.
pub(super) fn networks(cluster: &Cluster, names: &[String]) -> Result<Vec<v1::NetworkInfo>, Status> {
    let mut known: Vec<&Network> = cluster.networks.values().collect();
    known.sort_by(|one, other| one.name.cmp(&other.name));
    let found = if names.is_empty() {
        known
    } else {
        let find = |text: &String| {
            let name =
                NetworkName::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))?;
            let known = || cluster.networks.values().map(|network| network.name.as_str());
            cluster.network_named(&name).ok_or_else(|| unknown("network", text, known()))
        };
        names.iter().map(find).collect::<Result<_, _>>()?
    };
    Ok(found.into_iter().map(|network| network_info(cluster, network)).collect())
}

/// Tags of one object or of all, with what has them.
pub(super) fn tags(cluster: &Cluster, request: &v1::ListTagsRequest) -> Result<Vec<v1::FoundTag>, Status> {
    let object = request.object.as_ref().map(tag_object).transpose()?;
    if let Some(object) = &object {
        check_known(cluster, object)?;
    }
    let pattern = &request.pattern;
    let regex = (request.regex || pattern.contains(REGEX_SIGNS)).then(|| compile(pattern)).transpose()?;
    let matches =
        |tag: &str| regex.as_ref().map_or_else(|| tag_matches(pattern, tag), |regex| regex.is_match(tag));
    Ok(found_tags(cluster, object.as_ref(), matches))
}

fn compile(pattern: &str) -> Result<Regex, Status> {
    if pattern.len() > REGEX_BYTES_MAX {
        return Err(Status::invalid_argument(format!(
            "a regular expression has at most {REGEX_BYTES_MAX} bytes"
        )));
    }
    let built = RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build();
    built.map_err(|why| Status::invalid_argument(format!("invalid regular expression {pattern}: {why}")))
}

/// Refuses an object that is not there.
fn check_known(cluster: &Cluster, object: &TagObject) -> Result<(), Status> {
    let known: Vec<&str> = match object {
        TagObject::Cluster => return Ok(()),
        TagObject::Node(_) => cluster.nodes.keys().map(NodeName::as_str).collect(),
        TagObject::Instance(_) => cluster.instances.keys().map(InstanceName::as_str).collect(),
        TagObject::Group(_) => cluster.groups.values().map(|group| group.name.as_str()).collect(),
        TagObject::Network(_) => cluster.networks.values().map(|network| network.name.as_str()).collect(),
    };
    match known.contains(&object.name()) {
        true => Ok(()),
        false => Err(unknown(object.kind(), object.name(), known.into_iter())),
    }
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    #[test]
    fn names_are_found_or_refused_with_the_nearest() {
        let cluster = examples::networked();
        let names: Vec<String> = groups(&cluster, &[]).unwrap().into_iter().map(|group| group.name).collect();
        assert_eq!(names, ["default", "rack2", "spare"]);
        let error = groups(&cluster, &["rack3".to_owned()]).unwrap_err();
        assert_eq!(error.message(), "there is no group rack3; did you mean rack2?");
        assert_eq!(networks(&cluster, &["lan".to_owned()]).unwrap()[0].subnet, "198.51.100.0/24");
        let error = networks(&cluster, &["lon".to_owned()]).unwrap_err();
        assert_eq!(error.message(), "there is no network lon; did you mean lan?");
        let request = |kind: &str, name: &str| v1::ListTagsRequest {
            object: Some(v1::TagObject { kind: kind.to_owned(), name: name.to_owned() }),
            ..v1::ListTagsRequest::default()
        };
        assert_eq!(tags(&cluster, &request("group", "rack2")).unwrap().len(), 1);
        for (kind, name) in [("node", "node9"), ("instance", "web9"), ("group", "rack9"), ("network", "lam")]
        {
            let error = tags(&cluster, &request(kind, name)).unwrap_err();
            assert!(
                error.message().starts_with(&format!("there is no {kind} {name}; did you mean")),
                "{error}"
            );
        }
    }

    #[test]
    fn a_pattern_is_a_part_a_glob_or_a_regular_expression() {
        let mut cluster = examples::cluster();
        cluster.tags = ["a.b", "aab", "ab", "xab"]
            .map(|tag| muster_core::tags::Tag::parse(tag).unwrap())
            .into_iter()
            .collect();
        let found = |pattern: &str, regex| {
            let object = Some((&TagObject::Cluster).into());
            let found = tags(&cluster, &v1::ListTagsRequest { object, pattern: pattern.to_owned(), regex });
            found.map(|all| all.into_iter().map(|found| found.tag).collect::<Vec<_>>().join(" "))
        };
        for (pattern, regex, expected) in [
            ("a.b", false, "a.b"),
            ("a.b", true, "a.b aab"),
            ("?ab", false, "aab xab"),
            ("^a+b$", false, "aab ab"),
            (r"x|\.", false, "a.b xab"),
        ] {
            assert_eq!(found(pattern, regex).unwrap(), expected, "{pattern}");
        }
        for wrong in ["(", "(a{100}){100}", &"^".repeat(2000)] {
            assert_eq!(found(wrong, false).unwrap_err().code(), tonic::Code::InvalidArgument);
        }
    }
}
