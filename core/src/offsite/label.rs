//! The tags of Muster's snapshots. restic lists them without loading the repository's index.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    backup_state::State,
    names::{InstanceName, ProjectName},
};

/// The ID of a restic snapshot. restic 0.14 reports only the first 8 digits of a new one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct SnapshotId(String);

impl SnapshotId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for SnapshotId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        let is_valid = (8..=64).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_hexdigit());
        if is_valid { Ok(SnapshotId(text)) } else { Err("expected the ID of a snapshot") }
    }
}

/// The segment files that a disk must have. Those of holes are left out, so only this tells a hole from a loss.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segments {
    pub count: u64,
    /// The digest of their names, one on each line, in ascending order.
    pub sha256: String,
    /// The instance whose directory has them, in a shared snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Uuid>,
}

impl Segments {
    /// Whether two disks of the same size have the same data.
    pub fn is_same_as(&self, other: &Segments) -> bool {
        self.count == other.count && self.sha256 == other.sha256
    }
}

/// The content of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// Segments of disks, perhaps not all.
    Data,
    /// The record that declares this snapshot of data complete.
    Record(SnapshotId),
    Configuration,
}

/// The description of a backup. For a configuration, `owner` and `name` are those of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    pub cluster: Uuid,
    /// The UUID of the generation.
    pub id: Uuid,
    pub owner: Uuid,
    pub name: String,
    pub project: Option<Uuid>,
    pub generation: u32,
    pub created_ms: u64,
    pub size_mib: u64,
    /// Release 0.3.0 wrote none of the following.
    #[serde(default)]
    pub sequence: Option<u64>,
    /// The claim under which it was written; `None` before the first take-over.
    #[serde(default)]
    pub claim: Option<Uuid>,
    #[serde(default)]
    pub state: State,
    #[serde(default)]
    pub project_name: Option<ProjectName>,
}

impl Label {
    /// Returns a label whose other fields are empty.
    pub fn new(cluster: Uuid, id: Uuid, owner: Uuid, name: &str) -> Self {
        Label {
            cluster,
            id,
            owner,
            name: name.to_owned(),
            project: None,
            generation: 0,
            created_ms: 0,
            size_mib: 0,
            sequence: None,
            claim: None,
            state: State::Sound,
            project_name: None,
        }
    }

    /// Returns its sequence number, or else its time.
    pub fn raw_sequence(&self) -> u64 {
        self.sequence.unwrap_or(self.created_ms)
    }

    /// Returns the value for restic's `--tag`.
    pub fn tags(&self, kind: &Kind) -> String {
        let kind = match kind {
            Kind::Data => "data".to_owned(),
            Kind::Record(data) => format!("record,data={}", data.0),
            Kind::Configuration => "configuration".to_owned(),
        };
        format!("muster=1,kind={kind},{}", self.fields())
    }

    /// Returns its own fields as `KEY=VALUE`, separated by commas.
    pub(super) fn fields(&self) -> String {
        let Label { cluster, id, owner, name, project, generation, created_ms, size_mib, .. } = self;
        let optional = [
            project.map(|uuid| format!(",project={uuid}")),
            self.project_name.as_ref().map(|name| format!(",project_name={name}")),
            self.sequence.map(|number| format!(",sequence={number}")),
            self.claim.map(|id| format!(",claim={id}")),
            (self.state != State::Sound).then(|| format!(",state={}", self.state.as_str())),
        ];
        let optional = String::from_iter(optional.into_iter().flatten());
        format!(
            "name={name},generation={generation},id={id},owner={owner},cluster={cluster},\
             created_ms={created_ms},size_mib={size_mib}{optional}"
        )
    }

    /// Parses the tags of a snapshot, if it is Muster's and of this format.
    pub(super) fn parse(tags: &[String]) -> Option<(Kind, Label)> {
        let value = |name: &str| tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='));
        let kind = match (value("muster")?, value("kind")?) {
            ("1", "data") => Kind::Data,
            ("1", "record") => Kind::Record(value("data")?.to_owned().try_into().ok()?),
            ("1", "configuration") => Kind::Configuration,
            _ => return None,
        };
        Some((kind, Label::parse_fields(tags)?))
    }

    pub(super) fn parse_fields(tags: &[String]) -> Option<Label> {
        let value = |name: &str| tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='));
        Some(Label {
            cluster: value("cluster")?.parse().ok()?,
            id: value("id")?.parse().ok()?,
            owner: value("owner")?.parse().ok()?,
            name: InstanceName::parse(value("name")?).ok()?.into(),
            project: value("project").and_then(|it| it.parse().ok()),
            generation: value("generation")?.parse().ok()?,
            created_ms: value("created_ms")?.parse().ok()?,
            size_mib: value("size_mib")?.parse().ok()?,
            sequence: value("sequence").map(str::parse).transpose().ok()?,
            claim: value("claim").map(str::parse).transpose().ok()?,
            state: value("state").map_or(Some(State::Sound), State::parse)?,
            project_name: value("project_name").and_then(|it| ProjectName::parse(it).ok()),
        })
    }
}
