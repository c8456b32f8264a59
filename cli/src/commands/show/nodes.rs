//! `gnt-node list`, `list-fields`, `volumes` and `info`.

use muster_client::{Master, answer};
use muster_proto::v1::{
    ListExportsRequest, ListInstancesRequest, ListNodesRequest, ListPoolsRequest, NodeInfo, PoolInfo,
};

use super::listing::{self, Listing};
use crate::{
    args::{ConnectionFlags, NodeQuery},
    commands::texts,
    exit::Failure,
    output::{
        fields::select,
        node_info, nodes as render, note, one_or_array,
        pools::{self, NodePool},
        print, print_json, upgrade, volumes,
        yaml::Yaml,
    },
};

pub(crate) async fn run(connection: &ConnectionFlags, query: NodeQuery) -> Result<(), Failure> {
    let table = Listing {
        fields: &render::FIELDS,
        default: render::DEFAULT,
        ganeti_default: render::GANETI_DEFAULT,
        own: render::OWN,
    };
    match query {
        NodeQuery::List { names, live, list } => {
            let (master, selection) = table.open(connection, &list, &names).await?;
            let nodes = fetch(&master, listing::names(&names), live).await?;
            print(
                &selection
                    .render(&listing::rows(&master, nodes.clone(), selection.needs_context()).await?)?,
            )?;
            warn_of_old_hosts(&master, &nodes).await;
            Ok(())
        }
        NodeQuery::ListFields(flags) => table.list_fields(connection, &flags).await,
        NodeQuery::Volumes { names, live, list } => {
            let selection = select(volumes::FIELDS, volumes::DEFAULT, &list)?;
            let master = Master::connect(connection).await?;
            let nodes = fetch(&master, texts(names), live).await?;
            let instances = answer(master.queries().list_instances(ListInstancesRequest::default())).await?;
            let (mut rows, unreported) = volumes::rows(&nodes, &instances.instances);
            let reported = Vec::from_iter(
                nodes.iter().map(|node| node.name.clone()).filter(|name| !unreported.contains(name)),
            );
            if !reported.is_empty() {
                let request =
                    ListPoolsRequest { nodes: reported, with_volumes: true, ..ListPoolsRequest::default() };
                volumes::add_pools(
                    &mut rows,
                    &fetch_pools(&master, request).await?,
                    &nodes,
                    &instances.instances,
                );
            }
            if !unreported.is_empty() {
                note(&format!(
                    "warning: the volumes of offline or unreachable nodes are missing: {}",
                    unreported.join(", ")
                ));
            }
            print(&selection.render(&rows)?)
        }
        NodeQuery::ListStorage { names, storage_type, list } => {
            let selection = select(pools::NODE_FIELDS, pools::NODE_DEFAULT, &list)?;
            let request = ListPoolsRequest { nodes: texts(names), ..ListPoolsRequest::default() };
            let all = fetch_pools(&Master::connect(connection).await?, request).await?;
            let rows = all
                .iter()
                .flat_map(NodePool::all)
                .filter(|row| storage_type.is_none_or(|it| it.name == row.pool.kind));
            print(&selection.render(&listing::ordered(rows.collect(), &[], |row| &row.report.node))?)
        }
        NodeQuery::Info { names, live, json } => {
            let (master, named) = (Master::connect(connection).await?, names.len());
            let rows = listing::rows(&master, fetch(&master, texts(names), live).await?, false).await?;
            if json.json {
                return print_json(&one_or_array(rows.iter().map(node_info::json).collect(), named));
            }
            let instances = answer(master.queries().list_instances(ListInstancesRequest::default())).await?;
            let exports = muster_client::lists::exports(&master, ListExportsRequest::default()).await?;
            let names = node_info::names(&instances.instances, &exports);
            print(&Yaml::list(rows.iter().map(|node| node_info::yaml(node, &names))).render())
        }
    }
}

async fn fetch(master: &Master, names: Vec<String>, live: bool) -> Result<Vec<NodeInfo>, Failure> {
    let nodes =
        answer(master.queries().list_nodes(ListNodesRequest { names: names.clone(), live })).await?.nodes;
    Ok(listing::ordered(nodes, &names, |node| &node.name))
}

/// Warns on stderr, so that the columns which scripts read stay as they are.
pub(crate) async fn warn_of_old_hosts(master: &Master, nodes: &[NodeInfo]) {
    // The listing is complete without it.
    let Ok(cluster) = listing::cluster(master).await else { return };
    if let Some(warning) = upgrade::warning(nodes, &cluster.version) {
        note(&warning);
    }
}

async fn fetch_pools(master: &Master, request: ListPoolsRequest) -> Result<Vec<PoolInfo>, Failure> {
    let all = answer(master.queries().list_pools(request)).await?.pools;
    pools::warn_of_problems(&all);
    Ok(all)
}
