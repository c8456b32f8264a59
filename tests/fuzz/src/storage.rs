//! The output of LVM and of ExtStorage providers, Ceph's configuration, and the storage settings of a disk.

use muster_core::{
    devices::{DeviceSettings, DiskSettings},
    params::syntax,
};
use muster_noded::storage::{parse_attach_output, parse_lvm_report, private_ceph_conf};

pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    drop((parse_attach_output(&text), parse_lvm_report(&text)));
    let conf = private_ceph_conf(&text, "guest", &[("key", "OWN")]);
    assert!(
        conf.lines().filter(|line| line.starts_with("key =")).eq(["key = OWN"]),
        "a guest gets only its own key"
    );
    if let Ok(disk) =
        syntax::pairs(&text).and_then(|pairs| DiskSettings::from_pairs(pairs.into_iter().collect()))
    {
        assert_eq!(
            DiskSettings::from_pairs(disk.to_pairs()),
            Ok(disk),
            "a job record reads back as it was written"
        );
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let report = r#"{"report":[{"lv":[{"lv_name":"a","lv_size":"4194304","lv_tags":"muster.clean=1,b","lv_attr":"twi-a-tz--",
        "pool_lv":"","data_percent":"1.50","metadata_percent":"10.84","devices":"/dev/sda(0)"}]}]}"#;
    [
        report,
        "/dev/loop0\n",
        "\nkvm:rbd:pool/image:id=admin:conf=/etc/ceph/ceph.conf",
        "[global]\nmon host = a\\\nb\n[client.guest]\nkey = x\n",
        "size=1G,provider=san,Tier=1,pool=a,Size=2",
        "pool=fast,vg=xenvg,adopt=old,name=root,Provider=x",
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec()
}
