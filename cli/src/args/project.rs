//! Arguments of `gnt-project`, and the `--project` flag of listings.

use clap::{ArgGroup, Args, Subcommand};
use muster_core::names::ProjectName;
use muster_proto::v1::AllowedNames;

use super::{AsJson, ListFlags, OperationFlags, size_mib};

/// Verbs of `gnt-project`.
#[derive(Debug, Subcommand)]
pub(crate) enum ProjectVerb {
    /// List projects with their usage and quotas
    List {
        /// Only these projects
        #[arg(value_name = "PROJECT", value_parser = name)]
        names: Vec<ProjectName>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show projects with their quotas and what they may use
    Info {
        /// Only these projects
        #[arg(value_name = "PROJECT", value_parser = name)]
        names: Vec<ProjectName>,
        #[command(flatten)]
        json: AsJson,
    },
    #[command(flatten)]
    Operation(ProjectOperation),
}

/// Verbs of `gnt-project` that submit operations.
#[derive(Debug, Subcommand)]
pub(crate) enum ProjectOperation {
    /// Create a project; by default it has no quota, and may use all pools, images and node groups
    #[command(after_help = "Example:\n  gnt-project add shop --quota instances=20,memory=64G --networks lan")]
    Add {
        /// The project's name
        #[arg(value_name = "NAME", value_parser = name)]
        name: ProjectName,
        #[command(flatten)]
        settings: Box<ProjectFlags>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change a project's quota or what it may use; its instances stay as they are
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(
        ["description", "quota", "networks", "pools", "images", "node_groups", "remotes", "abilities"]
    ))]
    Modify {
        /// The project
        #[arg(value_name = "PROJECT", value_parser = name)]
        name: ProjectName,
        #[command(flatten)]
        settings: Box<ProjectFlags>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove an empty project and its grants
    Remove {
        /// The project
        #[arg(value_name = "PROJECT", value_parser = name)]
        name: ProjectName,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// The settings of a project.
#[derive(Debug, Args)]
pub(crate) struct ProjectFlags {
    /// A short description
    #[arg(long, value_name = "TEXT")]
    pub(crate) description: Option<String>,
    /// Limits, for example instances=20,vcpus=40,memory=64G,disk=1T,images=50G,backups=2T; the value none lifts a limit
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = limit)]
    pub(crate) quota: Vec<(&'static str, Option<u64>)>,
    /// Networks that it may use: names separated by commas, all or none
    #[arg(long, value_name = "NAMES", value_parser = allowed)]
    pub(crate) networks: Option<AllowedNames>,
    /// Storage pools that it may use: names, all or none
    #[arg(long, value_name = "NAMES", value_parser = allowed)]
    pub(crate) pools: Option<AllowedNames>,
    /// Images and OS definitions that it may use: names, all or none
    #[arg(long, value_name = "NAMES", value_parser = allowed)]
    pub(crate) images: Option<AllowedNames>,
    /// Node groups that it may use: names, all or none
    #[arg(long, value_name = "NAMES", value_parser = allowed)]
    pub(crate) node_groups: Option<AllowedNames>,
    /// Remotes that its members may upload to and restore from: names, all or none [default: none]
    #[arg(long, value_name = "NAMES", value_parser = allowed)]
    pub(crate) remotes: Option<AllowedNames>,
    /// Let its members run drills and add their own images: drills, images, all or none [default: none]
    #[arg(long = "allow", value_name = "NAMES", value_parser = allowed)]
    pub(crate) abilities: Option<AllowedNames>,
}

/// The `--project` flag of listings.
#[derive(Debug, Args)]
pub(crate) struct ProjectFilter {
    /// Only those of this project
    #[arg(long, value_parser = name)]
    pub(crate) project: Option<ProjectName>,
}

pub(super) fn name(text: &str) -> Result<ProjectName, String> {
    ProjectName::parse(text).map_err(|error| error.why().to_owned())
}

/// Parses `NAME=VALUE` into the API's key and the limit.
fn limit(text: &str) -> Result<(&'static str, Option<u64>), String> {
    const EXPECTED: &str =
        "it must be instances=COUNT, vcpus=COUNT, memory=SIZE, disk=SIZE, images=SIZE or backups=SIZE";
    let (name, value) = text.split_once('=').ok_or(EXPECTED)?;
    let key = match name.trim().to_ascii_lowercase().as_str() {
        "instances" => "instances",
        "vcpus" => "vcpus",
        "memory" => "memory_mib",
        "disk" => "disk_mib",
        "images" => "image_mib",
        "backups" => "backup_mib",
        _ => return Err(EXPECTED.to_owned()),
    };
    let limit = match value.trim() {
        none if none.eq_ignore_ascii_case("none") => None,
        "0" => Some(0),
        size if key.ends_with("_mib") => Some(size_mib(size)?),
        count => Some(count.parse().map_err(|_| format!("{key} must be a whole number, or none"))?),
    };
    Ok((key, limit))
}

fn allowed(text: &str) -> Result<AllowedNames, &'static str> {
    let names = Vec::from_iter(text.split(',').map(|name| name.trim().to_owned()));
    let has = |word: &str| names.iter().any(|name| name.eq_ignore_ascii_case(word));
    let is_keyword = has("all") || has("none");
    if has("") || (is_keyword && names.len() > 1) {
        return Err("it must be either names separated by commas, or all, or none");
    }
    Ok(AllowedNames { all: has("all"), names: if is_keyword { Vec::new() } else { names } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_take_counts_sizes_zero_and_none() {
        assert_eq!(limit("instances=20"), Ok(("instances", Some(20))));
        assert_eq!(limit(" Memory = 64G"), Ok(("memory_mib", Some(65_536))));
        assert_eq!(limit("disk=0"), Ok(("disk_mib", Some(0))));
        assert_eq!(limit("vcpus=None"), Ok(("vcpus", None)));
        for wrong in ["", "20", "ram=1G", "vcpus=2G", "instances=-1", "disk="] {
            assert!(limit(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn all_and_none_stand_alone() {
        assert_eq!(allowed("all"), Ok(AllowedNames { all: true, names: Vec::new() }));
        assert_eq!(allowed("none"), Ok(AllowedNames::default()));
        assert_eq!(allowed("a, b").unwrap().names, ["a", "b"]);
        for wrong in ["", "a,", "all,a", "a,none"] {
            assert!(allowed(wrong).is_err(), "{wrong}");
        }
    }
}
