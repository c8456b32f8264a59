//! Tests of images, cloud-init settings and private OS parameters.

use super::{after, calls, committed, modify, plan, refused};
use crate::{
    cloud_init::{CloudInitChange, SshKey, UserData},
    devices::DiskSettings,
    disk_template::DiskTemplate,
    hypervisor::HypervisorKind,
    model::Cluster,
    names::OsName,
    ops::{InstanceAdd, InstanceModify, InstanceReinstall, OsRemove, examples},
    params::{NicMode, Overrides, SecretOsParams},
    spec::GuestSpec,
};

fn add(os: &str) -> InstanceAdd {
    InstanceAdd {
        os: OsName::parse(os).ok(),
        no_start: true,
        ..examples::instance_add(DiskTemplate::File, None)
    }
}

fn cluster() -> Cluster {
    examples::with_image(examples::networked())
}

#[test]
fn an_image_is_fetched_before_any_disk_is_created() {
    let steps = calls(&add("debian13"), &cluster()).0;
    assert!(steps[0].ends_with(": fetch image debian13"), "{steps:?}");
    let small = InstanceAdd { disks: DiskSettings::from_short_form(Some(15), None), ..add("debian13") };
    refused(&small, &cluster(), "image debian13 does not fit on disk 0: it needs 16M, and the disk has 15M");
    let diskless =
        InstanceAdd { os: add("debian13").os, ..examples::instance_add(DiskTemplate::Diskless, None) };
    refused(&diskless, &cluster(), "image debian13 needs a disk, but the disk template diskless has none");
    refused(&add("debian13+sid"), &cluster(), "debian13 is an image, and has no variants");
}

#[test]
fn a_real_guest_with_little_memory_gets_a_warning() {
    let cluster = Cluster { hypervisor: HypervisorKind::Qemu, ..cluster() };
    let warns = |memory| {
        let op = InstanceAdd { be: examples::params(memory), ..add("debian13") };
        plan(&op, &cluster).warnings.concat().contains("too little for most cloud images")
    };
    assert_eq!(["memory=128", "memory=256"].map(warns), [true, false]);
}

#[test]
fn an_instance_outlives_its_image_but_cannot_be_reinstalled_from_it() {
    let op = add("debian13");
    let cluster =
        committed(&OsRemove { name: examples::image().name, project: None }, &committed(&op, &cluster()));
    assert!(GuestSpec::of(&cluster, &cluster.instances[&op.name]).os_is_image);
    refused(&InstanceReinstall::new(op.name), &cluster, "image debian13 has been removed");
}

#[test]
fn images_keys_and_default_keys_imply_a_seed() {
    let mut cluster = cluster();
    let has_seed = |op: InstanceAdd, cluster: &Cluster| after(&op, cluster).cloud_init.is_some();
    let off = CloudInitChange { enabled: Some(false), ..CloudInitChange::default() };
    assert!(!has_seed(add("debian"), &cluster));
    assert!(has_seed(add("debian13"), &cluster));
    assert!(has_seed(InstanceAdd { cloud_init: examples::cloud_init(), ..add("debian") }, &cluster));
    assert!(!has_seed(InstanceAdd { cloud_init: off, ..add("debian13") }, &cluster));
    assert!(plan(&add("debian13"), &cluster).warnings.concat().contains("gets no SSH key"));
    cluster.defaults.ssh_keys = vec![SshKey::example(2), SshKey::example(1)];
    assert!(has_seed(add("debian"), &cluster) && !has_seed(add("none"), &cluster));
    assert_eq!(plan(&add("debian13"), &cluster).warnings, [""; 0]);
    let instance = after(&InstanceAdd { cloud_init: examples::cloud_init(), ..add("debian") }, &cluster);
    let spec = GuestSpec::of(&cluster, &instance);
    assert_eq!(spec.cloud_init.as_ref().unwrap().ssh_keys, [1, 2].map(SshKey::example));
    assert!(!serde_json::to_string(&spec.public()).unwrap().contains(examples::SECRET));
}

#[test]
fn only_new_user_data_changes_the_instance_id() {
    let op = InstanceAdd { cloud_init: examples::cloud_init(), ..add("debian13") };
    let mut cluster = committed(&op, &cluster());
    let id = uuid::Uuid::from_u128(7);
    cluster.instances.get_mut(&op.name).unwrap().cloud_init.as_mut().unwrap().id = id;
    let change = |cloud_init| InstanceModify { cloud_init, ..modify(op.name.as_str()) };
    assert_eq!(after(&change(examples::cloud_init()), &cluster).cloud_init.unwrap().id, id);
    let other =
        change(CloudInitChange { ssh_keys: Some(vec![SshKey::example(3)]), ..CloudInitChange::default() });
    assert_eq!(after(&other, &cluster).cloud_init.unwrap().id, id);
    let other = change(CloudInitChange {
        user_data: UserData::parse("#!/bin/true").ok(),
        ..CloudInitChange::default()
    });
    assert_ne!(after(&other, &cluster).cloud_init.unwrap().id, id);
    assert!(plan(&other, &cluster).warnings.concat().contains("repeats its first-boot setup"));
    refused(
        &change(CloudInitChange { enabled: Some(false), ..examples::cloud_init() }),
        &cluster,
        "need cloud-init",
    );
}

#[test]
fn a_guest_with_a_seed_uses_the_link_of_its_network() {
    let mut cluster = cluster();
    cluster.defaults.nic = Overrides::default();
    let in_lan = |os| InstanceAdd { nics: examples::devices(&["0:network=lan,ip=pool"]), ..add(os) };
    let mode = |os| GuestSpec::of(&cluster, &after(&in_lan(os), &cluster)).nics[0].params.mode;
    assert_eq!([mode("debian"), mode("debian13")], [NicMode::User, NicMode::Bridged]);
    let outside = InstanceAdd { nics: examples::devices(&["0:link=br0,ip=10.1.2.3"]), ..add("debian13") };
    assert!(plan(&outside, &cluster).warnings.concat().contains("DHCP instead of 10.1.2.3"));
}

#[test]
fn an_os_parameter_is_either_public_or_private() {
    let public = InstanceModify { os_params: examples::params("password=x"), ..modify("web1") };
    let private = InstanceModify { os_params_private: examples::private_params(), ..modify("web1") };
    let params = after(&private, &committed(&public, &cluster())).params;
    assert_eq!(
        (params.os.get("password"), params.os_private.get("password")),
        (None, Some(examples::SECRET))
    );
    let both = InstanceModify { os_params: public.os_params, ..private.clone() };
    refused(&both, &cluster(), "password cannot be both public and private");
    let shown = InstanceModify { os_params_private: private.os_params_private.redacted(), ..private };
    refused(&shown, &cluster(), "needs its real value");
}

#[test]
fn a_stored_job_has_lost_its_secret_parameters() {
    let os_params_secret = SecretOsParams(Overrides::from_pairs([("token", examples::SECRET)]).unwrap());
    let op = InstanceAdd { os_params_secret, ..add("debian") };
    let stored = serde_json::to_string(&(&op, plan(&op, &cluster()))).unwrap();
    assert!(stored.contains("token") && !stored.contains(examples::SECRET), "{stored}");
    let read: InstanceAdd = serde_json::from_value(serde_json::to_value(&op).unwrap()).unwrap();
    refused(&read, &cluster(), "secret OS parameter token is not stored");
    refused(&InstanceAdd { no_install: true, ..op }, &cluster(), "they need an installation");
}
