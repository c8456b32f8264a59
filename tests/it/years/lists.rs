//! Lists that the master filters and pages.

use std::time::Duration;

use muster_proto::v1::{JobStatus, ListJobsRequest, ListJobsResponse, job_service_client::JobServiceClient};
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
