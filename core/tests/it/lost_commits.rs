//! The law that a restored store acts on no instance before the nodes have confirmed it.

use muster_core::{
    engine::{Effect, Engine, Now, Stored},
    model::Unconfirmed,
    ops::ObjectKind,
};

use crate::drive::{Drive, Faults, JOB, cases};

#[test]
fn a_restored_job_neither_continues_nor_undoes_its_steps() {
    let mut ended = 0;
    for case in cases().into_iter().filter(|case| case.op.row().object == ObjectKind::Instance) {
        let mut drive = Drive::new(&case, Faults::default());
        drive.submit(JOB, case.op.clone(), case.context.clone());
        while drive.job().stage().is_some() {
            let (mut cluster, job) = (drive.engine.cluster().unwrap().clone(), drive.job().clone());
            cluster.unconfirmed = Unconfirmed::all(&cluster).into();
            let stored = Stored::new(Some(cluster), vec![job.clone()]);
            let (engine, output) = Engine::recover(case.local.clone(), stored, Now::default());
            for effect in output.effects {
                let Effect::Execute { call, .. } = effect else { continue };
                assert!(job.committed && !call.destroys_data(), "{}: {call:?}", case.name);
            }
            assert!(job.committed || engine.job(JOB).unwrap().stage().is_none(), "{}", case.name);
            ended += usize::from(!job.committed);
            assert!(drive.perform_one());
        }
    }
    assert!(ended > 300, "only {ended} jobs were ended");
}
