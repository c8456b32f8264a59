//! The `config.ini` of a Ganeti export. Whatever the parser accepts is checked and planned.

use muster_core::{
    disk_template::DiskTemplate,
    ops::{CheckInput, ImportSource, InstanceAdd, Op, examples},
};

const SEED: &str = include_str!("../../it/backups/ganeti.ini");

pub(crate) fn read(data: &[u8]) {
    let (cluster, context) = (examples::networked(), examples::context());
    let text = String::from_utf8_lossy(data);
    for raw in [false, true] {
        let mut add = InstanceAdd {
            source: Some(ImportSource {
                raw,
                ..ImportSource::new(cluster.master.clone(), "/export".to_owned())
            }),
            primary: Some(cluster.master.clone()),
            disks: Vec::new(),
            os: None,
            ..examples::instance_add(DiskTemplate::File, None)
        };
        if let Err(why) = add.read_ganeti_export(&cluster, &text) {
            assert!(text != SEED, "{why}");
            return;
        }
        let op = Op::from(add);
        let stored = serde_json::to_string(&op).and_then(|text| serde_json::from_str::<Op>(&text));
        assert_eq!(stored.ok().as_ref(), Some(&op), "a job record reads back as it was written");
        let given = CheckInput {
            cluster: &cluster,
            context: &context,
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        drop((op.locks(), op.claim(given)));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let networked = SEED.replace("network = None", "network = lan").replace("paravirtual", "scsi-hd");
    vec![SEED.into(), networked.into(), SEED.replace("kvm", "xen-hvm").into()]
}
