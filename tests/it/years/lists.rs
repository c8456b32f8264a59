//! Lists that the master filters and pages.

use std::time::Duration;

use muster_proto::v1::{
    JobStatus, ListExportsRequest, ListJobsRequest, ListJobsResponse, job_service_client::JobServiceClient,
    query_service_client::QueryServiceClient,
};
use muster_tests::rpc;

use crate::{backups::list, harness::cluster::Cluster};

fn ask(cluster: &Cluster, request: ListJobsRequest) -> (Vec<u64>, Option<u64>) {
    let call = |channel| async move { JobServiceClient::new(channel).list_jobs(request).await };
    let ListJobsResponse { jobs, next_page } =
        rpc::call(&cluster.socket(), Duration::from_secs(60), call).unwrap().into_inner();
    (jobs.iter().map(|job| job.id).collect(), next_page)
}

#[test]
fn jobs_come_in_pages_with_the_unfinished_ones_first_and_the_master_filters_them() {
    let cluster = Cluster::up(1);
    let first = cluster.last_job().id + 1;
    cluster.ok("cluster add-tags one");
    cluster.gnt("cluster remove-tags none").exits(1);
    cluster.ok("cluster add-tags two");
    cluster.ok("cluster queue pause");
    let waiting = cluster.submit("cluster add-tags three");
    assert_eq!(waiting, first + 3);
    let all = ListJobsRequest::default();
    assert_eq!(ask(&cluster, all.clone()), ((1..=waiting).collect(), None));
    let page = |page| ask(&cluster, ListJobsRequest { limit: 2, page, ..all.clone() });
    assert_eq!(page(None), (vec![first + 1, first + 2, waiting], Some(first + 1)));
    assert_eq!(page(Some(first + 1)).0, [first - 1, first]);
    assert_eq!(page(Some(3)), (vec![1, 2], None));
    assert_eq!(ask(&cluster, ListJobsRequest { ids: vec![999, waiting, 1], ..all.clone() }).0, [1, waiting]);
    let statuses = vec![JobStatus::Error.into()];
    assert_eq!(ask(&cluster, ListJobsRequest { statuses, ..all }).0, [first + 1]);
    assert_eq!(list(&cluster, "job list --error --pending", "id"), format!("{} {waiting}", first + 1));
    assert_eq!(list(&cluster, &format!("job list --finished {waiting} 1"), "id"), "1");
}

#[test]
fn backups_come_in_pages_of_whole_chains_and_the_master_filters_them() {
    let cluster = Cluster::up(1);
    for name in ["web1", "web2", "web3"] {
        cluster.ok(&format!("instance add -t file -n node1 -s 1M -o none --no-nics --no-start {name}"));
        (0..2).for_each(|_| drop(cluster.ok(&format!("backup export -n node1 --incremental {name}"))));
    }
    let ask = |request: ListExportsRequest| {
        let call = |channel| async move { QueryServiceClient::new(channel).list_exports(request).await };
        rpc::call(&cluster.socket(), Duration::from_secs(60), call).map(tonic::Response::into_inner)
    };
    let first = ask(ListExportsRequest { limit: 3, ..Default::default() }).unwrap();
    let second = ask(ListExportsRequest { limit: 3, page: first.next_page, ..Default::default() }).unwrap();
    assert_eq!((first.exports.len(), second.next_page), (4, None));
    let mut paged = [first.exports, second.exports].concat();
    paged.sort_by_key(|it| it.uuid.clone());
    assert_eq!(paged, cluster.exports());
    assert!(ask(ListExportsRequest { page: Some("2".to_owned()), ..Default::default() }).is_err());

    cluster.ok("instance rename web1 shop1");
    cluster.ok("instance remove -f web2");
    let names = |request| Vec::from_iter(ask(request).unwrap().exports.into_iter().map(|it| it.instance));
    assert_eq!(
        names(ListExportsRequest { instance: Some("shop1".to_owned()), ..Default::default() }),
        ["web1"; 2]
    );
    assert_eq!(names(ListExportsRequest { removed: true, ..Default::default() }), ["web2"; 2]);
}
