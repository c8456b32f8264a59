//! `--from FILE` of `add-tags` and `remove-tags`: reads one tag per line before the command runs.

use muster_core::tags::Tag;
use muster_host::{Line, UserFile, error_chain};

use crate::{
    args::{
        ClusterTagsVerb, ClusterVerb, Group, GroupVerb, InstanceVerb, NetworkVerb, NodeVerb, TagArgs,
        TagsVerb,
    },
    exit::Failure,
};

/// Many times what an object's tags may take, which leaves room for comments.
const FILE_BYTES_MAX: u64 = 2 << 20;

/// Puts the tags of a file to those that were typed.
pub(super) fn read(group: &mut Group) -> Result<(), Failure> {
    let Some(words) = words(group) else { return Ok(()) };
    let Some(path) = words.from.take() else { return Ok(()) };
    let wrong = |error| Failure::Usage(format!("--from: {}", error_chain(&error)));
    let file = UserFile::read_or_stdin(&path, FILE_BYTES_MAX).map_err(wrong)?;
    let tag = |line: Line<'_>| Tag::parse(line.content()?).map_err(|why| line.error(why));
    words.tags.extend(file.lines().map(tag).collect::<Result<Vec<_>, _>>().map_err(wrong)?);
    if words.tags.is_empty() {
        return Err(Failure::Usage(format!("--from {}: the file contains no tags", path.display())));
    }
    Ok(())
}

/// The tags that a verb names, where it names any.
fn words(group: &mut Group) -> Option<&mut TagArgs> {
    match group {
        Group::Node(NodeVerb::Tags(verb))
        | Group::Instance(InstanceVerb::Tags(verb))
        | Group::Group(GroupVerb::Tags(verb))
        | Group::Network(NetworkVerb::Tags(verb)) => match verb {
            TagsVerb::Add { tags, .. } | TagsVerb::Remove { tags, .. } => Some(tags),
            TagsVerb::List { .. } => None,
        },
        Group::Cluster(ClusterVerb::Tags(verb)) => match verb {
            ClusterTagsVerb::Add(tags) | ClusterTagsVerb::Remove(tags) => Some(tags),
            ClusterTagsVerb::List(_) | ClusterTagsVerb::Search { .. } => None,
        },
        Group::Cluster(_)
        | Group::Node(_)
        | Group::Instance(_)
        | Group::Backup(_)
        | Group::Job(_)
        | Group::Filter(_)
        | Group::Group(_)
        | Group::Network(_)
        | Group::Firewall(_)
        | Group::Trash(_)
        | Group::Storage(_)
        | Group::Import(_)
        | Group::Project(_)
        | Group::User(_)
        | Group::Grant(_)
        | Group::Token(_)
        | Group::Os(_)
        | Group::Hooks(_)
        | Group::Web(_)
        | Group::Program(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::parse;

    fn group(line: &str) -> Group {
        parse(line.split_whitespace().map(Into::into).collect()).unwrap().group
    }

    #[test]
    fn tags_of_a_file_are_put_to_those_that_were_typed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tags");
        let found = |line: &str, text: &str| {
            std::fs::write(&path, text).unwrap();
            let mut group = group(&format!("{line} --from {}", path.display()));
            read(&mut group).map_err(|failure| {
                assert_eq!(failure.code(), 2);
                failure.to_string()
            })?;
            Ok::<_, String>(super::super::texts(words(&mut group).unwrap().tags.clone()))
        };
        assert_eq!(found("gnt-node add-tags node1 a", "b\n\n  c \nd").unwrap(), ["a", "b", "c", "d"]);
        assert_eq!(found("gnt-cluster remove-tags", "\u{feff}b # old\r\n# end\r\n").unwrap(), ["b"]);
        let why = found("gnt-instance add-tags web1", "good\nnot good\n").unwrap_err();
        assert!(why.contains("line 2") && why.contains("\"not good\""), "{why}");
        assert!(found("gnt-network add-tags lan", "\n").unwrap_err().contains("contains no tags"));
        let long = "a\n".repeat(2 << 20);
        assert!(found("gnt-group add-tags rack1", &long).unwrap_err().contains("larger"));
        let mut none = group("gnt-node add-tags node1 --from /nonexistent/tags");
        assert!(read(&mut none).unwrap_err().to_string().contains("/nonexistent/tags"));
    }

    #[test]
    fn what_names_no_file_is_left_alone() {
        for line in ["gnt-node add-tags node1 a", "gnt-node list-tags node1", "gnt-node list"] {
            read(&mut group(line)).unwrap();
        }
    }
}
