//! A node is not emptied while a guest moves there. A migration holds no lock on its secondary node.

use muster_core::{
    engine::Outcome,
    ops::{NodeMaintenance, Op, examples},
};

use crate::drive::{Drive, Faults, JOB, cases};

#[test]
fn maintenance_and_a_migration_to_that_node_exclude_each_other() {
    let is_migration = |op: &Op| matches!(op, Op::InstanceMigrate(it) if it.node.is_none() && it.instance.as_str() == "mail1");
    let case = cases().into_iter().find(|case| is_migration(&case.op)).unwrap();
    let name = "node3".to_owned().try_into().unwrap();
    let maintenance = Op::from(NodeMaintenance {
        name,
        on: true,
        ignore_unmovable: false,
        copy_disks: false,
        keep_instances: true,
    });
    for (first, second, why) in [
        (&case.op, &maintenance, "job 2 is moving mail1 to node3"),
        (&maintenance, &case.op, "job 2 is taking node node3 into maintenance"),
    ] {
        let mut drive = Drive::new(&case, Faults::default());
        drive.submit(JOB, first.clone(), examples::context());
        while drive.job().phase.as_str() != "pre-hooks" {
            assert!(drive.perform_one());
        }
        drive.submit(JOB + 1, second.clone(), examples::context());
        drive.perform_all();
        let failed = [JOB, JOB + 1].map(|id| drive.engine.job(id).unwrap().phase.outcome().unwrap());
        let is_refused = matches!(failed, [Outcome::Success, Outcome::Error(error)] if error.message.contains(why) || error.message.contains("node3 is"));
        assert!(is_refused, "{failed:?}");
    }
}
