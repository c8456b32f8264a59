//! Finds the candidates for an operation's open roles, by checking the operation once in each group.

use std::collections::BTreeMap;

use super::OpenRoles;
use crate::{
    groups::{AllocPolicy, Group},
    model::{Instance, Node},
    names::{InstanceName, NodeName},
    ops::{CheckInput, Op, Refusal, common::lookup},
    placement::{Candidates, Guest, Model, Nodes, Request},
};

/// The instance that an operation would leave, and the nodes that it may get.
#[derive(Debug, Clone)]
pub struct Survey {
    roles: OpenRoles,
    /// On arbitrary candidates.
    pub instance: Instance,
    pub request: Request,
}

/// Returns why a node takes no instances, if it takes none. Whether it has room is another matter.
pub(crate) fn is_candidate(node: &Node) -> Result<(), &'static str> {
    match (node.hooks_only, node.offline, node.drained) {
        (true, _, _) => Err("runs hooks only"),
        (false, true, _) => Err("is offline"),
        (false, false, true) => Err("is drained"),
        (false, false, false) => Ok(()),
    }
}

/// The inputs of a survey.
struct Surveyor<'a> {
    op: &'a Op,
    roles: OpenRoles,
    given: CheckInput<'a>,
    before: Option<&'a Instance>,
    /// The nodes that the instance keeps or leaves, which cannot fill an open role.
    taken: Vec<NodeName>,
}

impl Surveyor<'_> {
    /// Checks the operation on the first nodes of a group. Returns `None` if the group has too few.
    fn sample(&self, nodes: &[&NodeName]) -> Option<Result<Instance, Refusal>> {
        let mut nodes = nodes.iter().map(|name| (*name).clone());
        let mut next = |is_open: bool| if is_open { nodes.next().map(Some) } else { Some(None) };
        let mut op = self.op.clone();
        op.set_nodes(next(self.roles.has_primary())?, next(self.roles.has_secondary())?);
        Some(
            op.claim(self.given)
                .map(|claim| claim.expect("an operation with open roles commits an instance")),
        )
    }

    fn candidates(&self, group: &Group, nodes: &[&NodeName], instance: &Instance) -> Candidates {
        let (names, kept) = (|| nodes.iter().map(ToString::to_string).collect(), Nodes::of(instance));
        let options = self.op.placement().expect("an operation with open roles has placement options");
        Candidates {
            primaries: if self.roles.has_primary() { names() } else { vec![kept.primary] },
            secondaries: if self.roles.has_secondary() {
                Some(names())
            } else {
                kept.secondary.map(|it| vec![it])
            },
            is_last_resort: group.alloc_policy == AllocPolicy::LastResort,
            tolerated: options.tolerated(self.given.cluster, self.before, &instance.primary, true),
        }
    }

    /// Returns the group that the options name, or else that of the nodes which the instance has or keeps, or else all.
    fn groups(&self) -> Result<Vec<&Group>, Refusal> {
        let cluster = self.given.cluster;
        if let Some(name) = self.op.placement().and_then(|options| options.group.as_ref()) {
            return Ok(vec![lookup::group(cluster, name)?]);
        }
        match self.before.map(|it| &it.primary).or(self.taken.first()) {
            Some(node) => Ok(Vec::from_iter(cluster.groups.get(&lookup::node(cluster, node)?.group))),
            None => {
                let project = self.op.project(cluster);
                let is_allowed =
                    |group: &&Group| project.is_none_or(|it| it.node_groups.contains(&group.uuid));
                Ok(cluster.groups.values().filter(is_allowed).collect())
            }
        }
    }
}

impl Survey {
    /// Surveys the nodes for an operation. `ruled_out` has the reasons against nodes that the caller knows of.
    ///
    /// # Errors
    /// If no group has enough candidates and accepts the operation.
    pub fn of(
        op: &Op,
        roles: OpenRoles,
        given: CheckInput<'_>,
        ruled_out: &BTreeMap<NodeName, String>,
    ) -> Result<Self, Refusal> {
        let before =
            InstanceName::parse(&op.target()).ok().and_then(|name| given.cluster.instances.get(&name));
        let (before, taken) = if let Op::InstanceAdd(add) = op {
            let named = [(roles.has_primary(), &add.primary), (roles.has_secondary(), &add.secondary)];
            (
                None,
                named
                    .into_iter()
                    .filter(|(is_open, _)| !is_open)
                    .filter_map(|(_, node)| node.clone())
                    .collect(),
            )
        } else {
            // Lost disks may be created anew where they were.
            let current = before.filter(|_| !op.properties().allocates);
            (
                before,
                current.map(|it| [vec![it.primary.clone()], it.secondaries()].concat()).unwrap_or_default(),
            )
        };
        let surveyor = Surveyor { op, roles, given, before, taken };
        let (mut found, mut candidates, mut excluded) = (None, Vec::new(), BTreeMap::new());
        let mut refusals: Vec<(&Group, Refusal)> = Vec::new();
        for group in surveyor.groups()? {
            let mut nodes = Vec::new();
            for node in given.cluster.nodes_in(group.uuid).filter(|node| !surveyor.taken.contains(&node.name))
            {
                let objection = ruled_out.get(&node.name).or(given.context.unfit_nodes.get(&node.name));
                match is_candidate(node).err().or(objection.map(String::as_str)) {
                    Some(why) => drop(excluded.insert(node.name.to_string(), why.to_owned())),
                    None => nodes.push(&node.name),
                }
            }
            match surveyor.sample(&nodes) {
                Some(Ok(instance)) => {
                    candidates.push(surveyor.candidates(group, &nodes, &instance));
                    found.get_or_insert(instance);
                }
                Some(Err(refusal)) => refusals.push((group, refusal)),
                None => excluded.extend(
                    nodes.iter().map(|node| (node.to_string(), "has no second node in its group".to_owned())),
                ),
            }
        }
        if found.is_none()
            && refusals.iter().all(|(_, refusal)| *refusal == refusals[0].1)
            && !refusals.is_empty()
        {
            return Err(refusals.swap_remove(0).1);
        }
        excluded.extend(
            refusals.into_iter().map(|(group, refusal)| (format!("group {}", group.name), refusal.message)),
        );
        let Some(instance) = found else { return Err(too_few(roles, &excluded)) };
        let is_live = op.properties().moves_live && instance.up;
        let guest = Guest::of(given.cluster, &instance).ignoring_cpu(op.properties().ignores_cpu);
        let request = Request { guest, is_live, candidates, excluded };
        Ok(Survey { roles, instance, request })
    }

    /// Lists the candidates of all open roles.
    pub fn nodes(&self) -> Vec<NodeName> {
        let open = |it: &'_ Candidates| {
            if self.roles.has_primary() {
                it.primaries.clone()
            } else {
                it.secondaries.clone().unwrap_or_default()
            }
        };
        self.request.candidates.iter().flat_map(open).filter_map(|name| NodeName::parse(&name).ok()).collect()
    }
}

fn too_few(roles: OpenRoles, excluded: &BTreeMap<String, String>) -> Refusal {
    let needed = match roles {
        OpenRoles::Primary => "no node is available as the primary node",
        OpenRoles::Secondary => "no other node is available as the secondary node",
        OpenRoles::Both => "no group has two available nodes",
    };
    Refusal::no_capacity(
        std::iter::once(needed.to_owned())
            .chain(crate::placement::by_reason(excluded))
            .collect::<Vec<_>>()
            .join("\n  "),
    )
}

impl Op {
    /// Fills the open roles with chosen nodes.
    pub fn fill_roles(&mut self, roles: OpenRoles, nodes: &Nodes) {
        let name = |name: &String| NodeName::parse(name).ok();
        let secondary = nodes.secondary.as_ref().filter(|_| roles.has_secondary()).and_then(name);
        self.set_nodes(name(&nodes.primary).filter(|_| roles.has_primary()), secondary);
    }
}

/// Returns the operation with the nodes that the built-in allocator would choose now, without asking any script.
///
/// # Errors
/// If there are none.
pub fn resolved(op: &Op, given: CheckInput<'_>) -> Result<Op, Refusal> {
    let mut op = op.clone();
    let is_proposal = op.placement().is_some_and(|options| options.is_proposal);
    if let Some(roles) = op.open_roles(given.cluster).filter(|_| !is_proposal) {
        let survey = Survey::of(&op, roles, given, &BTreeMap::new())?;
        let mut model = Model::of(given.cluster, &given.hosts.cloned().unwrap_or_default());
        op.fill_roles(roles, &model.choose(&survey.request, 1).map_err(Refusal::no_capacity)?.nodes);
    }
    Ok(op)
}
