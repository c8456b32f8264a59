//! The restore of a site with more instances than one job may have follow-ups.

use muster_core::{
    model::Instance,
    ops::{CheckInput, Op, Operation, SiteRestore, SiteSurvey, examples},
};
use uuid::Uuid;

#[test]
fn each_instance_of_a_large_site_is_restored_and_started_once() {
    let (mut cluster, context) = (examples::with_remote(), examples::context());
    let pattern = cluster.instances.values().find(|it| it.name.as_str() == "web1").unwrap().clone();
    let (mut names, mut lost) = (Vec::new(), Vec::new());
    for number in 0..1200 {
        let (name, uuid) = (format!("vm{number:04}"), Uuid::from_u128((1 << 64) + number));
        let instance = Instance { name: examples::label(&name), uuid, nics: Vec::new(), ..pattern.clone() };
        cluster.instances.insert(instance.name.clone(), instance);
        names.push(name);
        lost.push(uuid);
    }
    let mut survey = serde_json::to_value(SiteSurvey::default()).unwrap();
    survey["lost"] = serde_json::json!(lost);
    let survey: SiteSurvey = serde_json::from_value(survey).unwrap();
    let given =
        CheckInput { cluster: &cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };

    let (mut restored, mut started, mut jobs) = (Vec::new(), Vec::new(), 0);
    let mut next = Some(SiteRestore { start: true, ..SiteRestore::new(examples::remote_name()) });
    while let Some(op) = next.take() {
        let follow_ups = op.plan(given, &survey).follow_ups;
        assert!(follow_ups.len() <= 1000);
        jobs += 1;
        for job in &follow_ups {
            if let Op::SiteRestore(rest) = &job.op {
                next = Some(rest.clone());
            } else if let Op::InstanceRestore(_) = &job.op {
                restored.push(job.op.target());
            } else {
                assert_eq!(follow_ups[job.after.unwrap()].op.target(), job.op.target());
                started.push(job.op.target());
            }
        }
    }
    assert_eq!((jobs, &restored, &started), (3, &names, &names));
}
