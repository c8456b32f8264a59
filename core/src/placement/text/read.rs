//! The parser of the text format. Like Ganeti's, it accepts lines without the columns that later versions added.

use std::collections::BTreeSet;

use super::SPEC;
use crate::{
    access::DEFAULT_PROJECT,
    disk_template::Reach,
    groups::AllocPolicy,
    ipolicy::{Bounds, InstancePolicy, Specs},
    params::{NodeFields, TagScope, shown},
    placement::{
        layout::{AMOUNT_MAX, Amounts, Group, Layout, Node, NodeState, real, whole},
        model::{Guest, Model, Power},
        usage::Assignment,
    },
};

const GROUPS_MAX: usize = 4096;
/// The sections in their order, each with its most lines. There is a policy for each group, and one for the cluster.
const SECTIONS: [(&str, usize); 5] = [
    ("groups", GROUPS_MAX),
    ("nodes", 4096),
    ("instances", 200_000),
    ("cluster tags", LIST_ITEMS_MAX),
    ("policies", GROUPS_MAX + 1),
];
/// The widest line, that of a node, has 15. Later columns are ignored.
const COLUMNS_MAX: usize = 16;
/// Ganeti's limit for the tags of an object.
const LIST_ITEMS_MAX: usize = 4096;

const TEMPLATES: [(&str, Reach); 9] = [
    ("drbd", Reach::Secondary),
    ("plain", Reach::Primary),
    ("file", Reach::Primary),
    ("diskless", Reach::AnyNode),
    ("sharedfile", Reach::AnyNode),
    ("blockdev", Reach::AnyNode),
    ("rbd", Reach::AnyNode),
    ("ext", Reach::AnyNode),
    ("gluster", Reach::AnyNode),
];

/// [`Power::Up`] stands for each status in which the node's free memory excludes the instance.
const STATUSES: [(&str, Power); 9] = [
    ("running", Power::Up),
    ("ERROR_up", Power::Up),
    ("ERROR_nodedown", Power::Up),
    ("ERROR_nodeoffline", Power::Up),
    ("ERROR_wrongnode", Power::Up),
    ("ADMIN_down", Power::Down),
    ("ERROR_down", Power::Down),
    ("USER_down", Power::Down),
    ("ADMIN_offline", Power::Offline),
];

const YES_NO: [(&str, bool); 2] = [("Y", true), ("N", false)];

/// An error in a line of the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct TextError {
    /// From 1.
    pub line: usize,
    pub why: String,
}

struct Row<'a> {
    line: usize,
    columns: Vec<&'a str>,
}

impl<'a> Row<'a> {
    fn split(line: usize, content: &'a str) -> Result<Self, TextError> {
        let row = Row { line, columns: content.split('|').take(COLUMNS_MAX).collect() };
        if row.columns.iter().any(|column| column.split([',', ';']).nth(LIST_ITEMS_MAX).is_some()) {
            return Err(row.error(format!("too many items in a list: the limit is {LIST_ITEMS_MAX}")));
        }
        Ok(row)
    }

    fn error(&self, why: String) -> TextError {
        TextError { line: self.line, why }
    }

    fn needs(&self, kind: &str, count: usize) -> Result<(), TextError> {
        match self.columns.len() {
            found if found < count => {
                Err(self.error(format!("{kind} needs at least {count} columns separated by |, not {found}")))
            }
            _ => Ok(()),
        }
    }

    fn text(&self, column: usize) -> &'a str {
        self.columns.get(column).map_or("", |text| text.trim())
    }

    fn wrong(&self, what: &str, text: &str, expected: &str) -> TextError {
        self.error(format!("invalid {what} {}: expected {expected}", shown(text)))
    }

    /// Reads the first column, which must be new.
    fn name(&self, kind: &str, known: &mut BTreeSet<&'a str>) -> Result<String, TextError> {
        let name = self.text(0);
        if name.is_empty() || name.contains(|c: char| c.is_whitespace() || c.is_control()) {
            return Err(self.wrong(&format!("{kind} name"), name, "a name without spaces"));
        }
        if known.insert(name) {
            Ok(name.to_owned())
        } else {
            Err(self.error(format!("{kind} {name} is listed twice")))
        }
    }

    fn list(&self, column: usize) -> Vec<String> {
        let items: BTreeSet<&str> = self.text(column).split(',').filter(|item| !item.is_empty()).collect();
        items.into_iter().map(str::to_owned).collect()
    }

    fn number(&self, text: &str, what: &str, min: i64) -> Result<i64, TextError> {
        let number =
            text.parse::<f64>().ok().filter(|number| (real(min)..=real(AMOUNT_MAX)).contains(number));
        number
            .map(whole)
            .ok_or_else(|| self.wrong(what, text, &format!("a number from {min} to {AMOUNT_MAX}")))
    }

    fn amount(&self, column: usize, what: &str) -> Result<i64, TextError> {
        self.number(self.text(column), what, 0)
    }

    fn word<T: Copy>(
        &self,
        column: usize,
        what: &str,
        words: &[(&'static str, T)],
    ) -> Result<(&'static str, T), TextError> {
        let expected = || Vec::from_iter(words.iter().map(|(word, _)| *word)).join(", ");
        let found = words.iter().find(|(word, _)| *word == self.text(column));
        found.copied().ok_or_else(|| self.wrong(what, self.text(column), &format!("one of {}", expected())))
    }

    fn specs(&self, text: &str) -> Result<Specs, TextError> {
        let values: Vec<&str> = text.split(',').collect();
        if values.len() < SPEC.len() {
            return Err(self.wrong("size", text, "six numbers separated by commas"));
        }
        let value = |(limit, text): (&crate::ipolicy::Limit, &str)| {
            Ok((*limit, self.number(text, limit.as_str(), 0)?.unsigned_abs()))
        };
        SPEC.iter().zip(values).map(value).collect()
    }
}

fn group<'a>(row: &Row<'a>, known: &mut BTreeSet<&'a str>) -> Result<Group, TextError> {
    row.needs("a group", 4)?;
    let wrong = || row.wrong("allocation policy", row.text(2), "preferred, last_resort or unallocable");
    Ok(Group {
        name: row.name("group", known)?,
        uuid: row.text(1).to_owned(),
        alloc_policy: AllocPolicy::parse(row.text(2)).ok_or_else(wrong)?,
        tags: row.list(3),
        networks: row.list(4),
        policy: InstancePolicy::default(),
    })
}

fn policy(row: &Row<'_>) -> Result<InstancePolicy, TextError> {
    row.needs("a policy", 6)?;
    let sizes: Vec<&str> = row.text(2).split(';').filter(|text| !text.is_empty()).collect();
    let bounds = |pair: &[&str]| match pair {
        [min, max] => Ok(Bounds { min: row.specs(min)?, max: row.specs(max)? }),
        _ => Err(row.wrong("bounds", row.text(2), "pairs of sizes separated by semicolons")),
    };
    row.amount(4, "vCPU ratio")?;
    Ok(InstancePolicy {
        bounds: sizes.chunks(2).map(bounds).collect::<Result<_, _>>()?,
        std: row.specs(row.text(1))?,
        disk_templates: Some(row.list(3)),
        vcpu_ratio: Some(row.text(4).to_owned()),
        ..InstancePolicy::default()
    })
}

/// Reads a node. Its limits are its free amounts, to which the caller adds its instances. The second result bounds the memory.
fn node<'a>(
    row: &Row<'a>,
    groups: &[Group],
    known: &mut BTreeSet<&'a str>,
) -> Result<(Node, i64), TextError> {
    row.needs("a node", 9)?;
    let name = row.name("node", known)?;
    let group = groups.iter().position(|group| group.uuid == row.text(8));
    let group =
        group.ok_or_else(|| row.wrong("group", row.text(8), "the UUID of a group in the first section"))?;
    let is_measured = !(1..=6).any(|column| row.text(column) == "?");
    let amount = |column, what| if is_measured { row.amount(column, what) } else { Ok(0) };
    let free =
        |column, what| if is_measured { row.number(row.text(column), what, -AMOUNT_MAX) } else { Ok(0) };
    let total = Amounts {
        memory: amount(1, "memory")?,
        disk: amount(4, "disk space")?,
        vcpus: amount(6, "number of CPUs")?,
    };
    let host_cpus = if row.columns.len() > 13 { amount(13, "number of the host's CPUs")? } else { 1 };
    let vcpus = whole(real(total.vcpus) * groups[group].policy.overcommit().vcpus) - host_cpus;
    let node = Node {
        fields: NodeFields {
            name,
            group: groups[group].name.clone(),
            tags: row.list(10),
            ..NodeFields::default()
        },
        group,
        state: if row.text(7) == "Y" || !is_measured { NodeState::Offline } else { NodeState::Online },
        is_master: row.text(7) == "M",
        obstacle: None,
        lacks_shared_storage: false,
        lacks_firewall: Default::default(),
        pools: Vec::new(),
        is_measured,
        total,
        limit: Amounts { memory: free(3, "free memory")?, disk: free(5, "free disk space")?, vcpus },
        host_cpus,
        dedicated: Default::default(),
        cpu: None,
    };
    Ok((node, total.memory - amount(2, "host memory")?))
}

fn instance<'a>(
    row: &Row<'a>,
    layout: &Layout,
    known: &mut BTreeSet<&'a str>,
) -> Result<(Guest, Assignment), TextError> {
    row.needs("an instance", 10)?;
    let name = row.name("instance", known)?;
    let node = |column| {
        layout
            .node_named(row.text(column))
            .ok_or_else(|| row.wrong("node", row.text(column), "a node of the second section"))
    };
    let (template, reach) = row.word(8, "disk template", &TEMPLATES)?;
    let at = Assignment {
        primary: node(6)?,
        secondary: (reach == Reach::Secondary).then(|| node(7)).transpose()?,
    };
    if at.secondary == Some(at.primary) {
        return Err(
            row.error(format!("instance {name} has {} as both primary and secondary node", row.text(6)))
        );
    }
    let size = Amounts {
        memory: row.amount(1, "memory")?,
        disk: row.amount(2, "disk space")?,
        vcpus: row.amount(3, "number of vCPUs")?,
    };
    let is_forthcoming = row.text(12) == "Y";
    let power = row.word(4, "status", &STATUSES)?.1;
    let guest = Guest {
        name,
        size,
        shares: None,
        needs_shared_storage: false,
        needs_firewall: Default::default(),
        replica_disk: if reach == Reach::Secondary { size.disk } else { 0 },
        template,
        reach,
        power: if is_forthcoming { Power::Down } else { power },
        auto_balance: row.word(5, "auto_balance", &YES_NO)?.1,
        is_pinned: is_forthcoming,
        tags: row.list(9),
        project: DEFAULT_PROJECT,
        tag_scope: TagScope::Cluster,
        required_nodes: None,
        dedicated: Vec::new(),
        preferred_nodes: None,
        cpu: None,
    };
    Ok((guest, at))
}

fn sections(text: &str) -> Result<[Vec<Row<'_>>; 5], TextError> {
    let mut sections: [Vec<Row<'_>>; 5] = Default::default();
    let (mut section, mut last) = (0, 1);
    for (line, content) in (1..).zip(text.lines()) {
        last = line;
        match sections.get_mut(section) {
            _ if content.trim().is_empty() => section += usize::from(!sections[0].is_empty()),
            Some(rows) if rows.len() == SECTIONS[section].1 => {
                let (kind, max) = SECTIONS[section];
                return Err(TextError { line, why: format!("too many {kind}: the limit is {max}") });
            }
            Some(rows) => rows.push(Row::split(line, content)?),
            None => break,
        }
    }
    if sections[1].is_empty() {
        let why = "no nodes found: expected groups, nodes, instances, cluster tags and policies, with one empty line between \
                   sections, as `hbal -S` writes them";
        return Err(TextError { line: last, why: why.to_owned() });
    }
    Ok(sections)
}

/// Parses a cluster. Stopped instances count with their memory, which htools counts as free.
///
/// # Errors
/// Names the line and what is wrong with it.
pub fn read(text: &str) -> Result<Model, TextError> {
    let [groups, nodes, instances, tags, policies] = sections(text)?;
    let mut names: [BTreeSet<&str>; 3] = Default::default();
    let mut groups: Vec<Group> =
        groups.iter().map(|row| group(row, &mut names[0])).collect::<Result<_, _>>()?;
    let mut cluster_policy = InstancePolicy::default();
    for row in &policies {
        let policy = policy(row)?;
        match groups.iter_mut().find(|group| group.name == row.text(0)) {
            Some(group) => group.policy = policy,
            None if row.text(0).is_empty() => cluster_policy = policy,
            None => {
                return Err(row.wrong(
                    "owner of a policy",
                    row.text(0),
                    "a group of the first section, or nothing",
                ));
            }
        }
    }
    groups.iter_mut().for_each(|group| group.policy = group.policy.inheriting(&cluster_policy));
    let nodes: Vec<(Node, i64)> =
        nodes.iter().map(|row| node(row, &groups, &mut names[1])).collect::<Result<_, _>>()?;
    let (nodes, bounds): (Vec<Node>, Vec<i64>) = nodes.into_iter().unzip();
    let tags = tags.iter().map(|row| row.text(0).to_owned()).collect();
    let mut layout = Layout::new(groups, nodes, tags, cluster_policy, 0);
    let guests: Vec<_> =
        instances.iter().map(|row| instance(row, &layout, &mut names[2])).collect::<Result<_, _>>()?;
    // A forthcoming instance has no disks yet.
    for (guest, at) in guests.iter().filter(|(guest, _)| !guest.is_pinned) {
        let primary = &mut layout.nodes[at.primary].limit;
        primary.memory += if guest.power == Power::Up { guest.size.memory } else { 0 };
        primary.disk += guest.on_primary().disk;
        at.secondary.iter().for_each(|node| layout.nodes[*node].limit.disk += guest.replica_disk);
    }
    for (node, bound) in layout.nodes.iter_mut().zip(bounds) {
        node.limit.memory = node.limit.memory.min(bound);
    }
    let mut model = Model::new(layout);
    guests.into_iter().for_each(|(guest, at)| model.insert(guest, at));
    Ok(model)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_stops_at_the_first_excess() {
        let head = "g|u|preferred||\n\nn|1|1|1|1|1|1|N|u\n\n";
        for (text, expected) in [
            ("1\n".repeat(100_000), "line 4097: too many groups: the limit is 4096"),
            (
                format!("{head}\n{}", "tag\n".repeat(5000)),
                "line 4102: too many cluster tags: the limit is 4096",
            ),
            (format!("{head}\n\n{}", "p\n".repeat(5000)), "line 4104: too many policies: the limit is 4097"),
            ("a,".repeat(5000), "line 1: too many items in a list: the limit is 4096"),
        ] {
            assert_eq!(read(&text).err().unwrap().to_string(), expected);
        }
        assert_eq!(Row::split(1, &"|".repeat(5000)).unwrap().columns.len(), COLUMNS_MAX);
    }
}
