//! The descriptors and manifests of OVF packages.

use std::path::Path;

use muster_core::{
    disk_template::DiskTemplate,
    names::InstanceName,
    ops::InstanceAdd,
    ovf::{self, ImportRequest, Manifest},
    params::Overrides,
};

fn assert_printable(text: &str) {
    assert!(!text.contains(char::is_control), "{text:?}");
}

pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Err(error) = Manifest::parse(&text) {
        assert_printable(&error.to_string());
    }
    let name = InstanceName::parse("web1").expect("it is a valid name");
    let bare = InstanceAdd { disks: Vec::new(), ..InstanceAdd::new(name, DiskTemplate::File, 1) };
    let request = ImportRequest { keep_macs: data.len().is_multiple_of(2), ..bare.into() };
    let plan = match ovf::plan(&text, &request, &Overrides::default()) {
        Ok(plan) => plan,
        Err(error) => return assert_printable(&error.to_string()),
    };
    plan.losses.iter().chain(&plan.warnings).for_each(|line| assert_printable(line));
    for name in plan.files.iter().map(|file| file.name.as_str()) {
        assert!(Path::new(name).file_name().is_some_and(|last| last == name), "{name:?} is a path");
    }
    let add = plan.instance;
    assert!(add.hv.iter().all(|(_, value)| !value.contains('/')), "a descriptor names no file of a node");
    assert!(add.nics.iter().all(|nic| nic.network.is_none() && nic.params.is_empty()), "nor a network");
    let stored = serde_json::to_vec(&add).expect("an operation is JSON");
    assert_eq!(serde_json::from_slice::<InstanceAdd>(&stored).expect("it can be read again"), add);
}

/// The descriptors are in the corpus.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    vec![format!("SHA1(a.ovf)= {}\nSHA256 (a.vmdk) = {}\r\n", "a".repeat(40), "B".repeat(64)).into_bytes()]
}
