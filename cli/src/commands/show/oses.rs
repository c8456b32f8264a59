//! `gnt-os list`, `info` and `diagnose`.

use muster_client::{Master, answer};
use muster_core::names::OsName;
use muster_proto::v1::{ListNodeOsesRequest, ListNodeOsesResponse};

use crate::{
    args::{ConnectionFlags, OsQuery},
    exit::Failure,
    output::{fields::select, grouping::by_cause, note, one_or_array, oses as render, print, print_json},
};

pub(crate) async fn run(connection: &ConnectionFlags, query: OsQuery) -> Result<(), Failure> {
    match query {
        OsQuery::List(list) => {
            let selection = select(render::FIELDS, render::DEFAULT, &list)?;
            let listed = ask(connection).await?;
            let mut rows = render::all(&listed);
            // JSON has one object for each definition, with its variants in a field.
            if !list.json {
                rows = rows.iter().flat_map(render::Definition::by_variant).collect();
            }
            print(&selection.render(&rows)?)
        }
        OsQuery::Info { names, json } => {
            let listed = ask(connection).await?;
            let found = named(&listed, &names)?;
            if json.json {
                print_json(&one_or_array(found.iter().map(render::os_json).collect(), names.len()))
            } else {
                print(&found.iter().map(render::os_text).collect::<Vec<_>>().join("\n"))
            }
        }
        OsQuery::Diagnose { names, list } => {
            let selection = select(render::PLACE_FIELDS, render::PLACE_DEFAULT, &list)?;
            let listed = ask(connection).await?;
            let mut places = Vec::new();
            for os in named(&listed, &names)? {
                places.extend(os.places);
            }
            print(&selection.render(&places)?)
        }
    }
}

/// Lists the images and the OS definitions of the nodes, with a warning for each node that does not answer.
async fn ask(connection: &ConnectionFlags) -> Result<ListNodeOsesResponse, Failure> {
    let master = Master::connect(connection).await?;
    let request = ListNodeOsesRequest { nodes: Vec::new() };
    let listed = answer(master.queries().list_node_oses(request)).await?;
    let nodes = &listed.nodes;
    for line in by_cause(nodes.iter().filter_map(|node| Some((node.node.clone(), node.not_reached.clone()?))))
    {
        note(&format!("warning: {line}"));
    }
    Ok(listed)
}

/// Those with the names, or all; each name must be there on some node.
fn named(listed: &ListNodeOsesResponse, names: &[OsName]) -> Result<Vec<render::Definition>, Failure> {
    let found = render::all(listed);
    if let Some(unknown) = names.iter().find(|name| !found.iter().any(|os| os.is_named(name))) {
        let silent = listed.nodes.iter().filter(|node| node.not_reached.is_some());
        let silent: Vec<&str> = silent.map(|node| node.node.as_str()).collect();
        return Err(Failure::Refused(match silent.is_empty() {
            true => format!("no node has an OS definition {unknown}"),
            false => format!(
                "no reachable node has an OS definition {unknown}; unreachable: {}",
                silent.join(", ")
            ),
        }));
    }
    Ok(found
        .into_iter()
        .filter(|os| names.is_empty() || names.iter().any(|name| os.is_named(name)))
        .collect())
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{NodeOses, OsInfo};

    use super::*;

    #[test]
    fn what_only_a_silent_node_may_have_is_not_said_to_be_nowhere() {
        let os = OsInfo { name: "debian".to_owned(), ..OsInfo::default() };
        let node1 = NodeOses { node: "node1".to_owned(), oses: vec![os], ..NodeOses::default() };
        let why = Some("no answer within 1 s".to_owned());
        let node2 = NodeOses { node: "node2".to_owned(), not_reached: why, ..NodeOses::default() };
        let names = [OsName::parse("alpine").unwrap()];
        let refused = |nodes: &[NodeOses]| {
            named(&ListNodeOsesResponse { nodes: nodes.to_vec(), images: Vec::new() }, &names)
                .unwrap_err()
                .text()
                .unwrap()
        };
        assert!(refused(std::slice::from_ref(&node1)).contains("no node has an OS definition alpine"));
        let text = "no reachable node has an OS definition alpine; unreachable: node2";
        assert!(refused(&[node1, node2]).contains(text));
    }
}
