//! Verdicts, translations and errors for variations of the sample configuration.

use serde_json::{Value, json};

use super::{GanetiConfig, SourceGuest, SourceInstance, Verdict, sample};
use crate::names::InstanceName;

fn parse(config: &Value) -> Result<GanetiConfig, String> {
    GanetiConfig::parse(config.to_string().as_bytes())
}

fn changed(name: &str, change: impl FnOnce(&mut Value)) -> SourceInstance {
    let mut config = sample::config("/srv");
    change(config["instances"].as_object_mut().unwrap().values_mut().find(|it| it["name"] == name).unwrap());
    parse(&config).unwrap().instance_named(&InstanceName::parse(name).unwrap()).unwrap()
}

#[track_caller]
fn assert_verdict(source: &SourceInstance, verdict: Verdict, part: &str) {
    let all = serde_json::to_string(source).unwrap();
    assert_eq!(source.assessment.verdict(), verdict, "{all}");
    assert!(all.contains(part) && !all.contains(sample::SECRET), "{part}: {all}");
}

#[test]
fn each_template_has_its_verdict() {
    for template in sample::TEMPLATES {
        let verdict = if ["drbd", "ext"].contains(&template) { Verdict::Reboot } else { Verdict::Live };
        assert_verdict(&changed(&format!("{template}1"), |_| ()), verdict, "private OS parameter password");
    }
    let drbd = changed("drbd1", |it| it["disks_active"] = json!(false));
    assert_verdict(&drbd, Verdict::Refused, "activate-disks");
    assert_eq!(
        (drbd.secondary().unwrap().as_str(), drbd.disks[0].drbd.as_ref().unwrap().minor),
        ("node3", 0)
    );
}

#[test]
fn parameters_are_translated_or_reported() {
    for (name, value, verdict, part) in [
        ("disk_aio", "native", Verdict::Live, r#""disk_cache":"none""#),
        ("disk_discard", "default", Verdict::Live, r#""disk_discard":"ignore""#),
        ("virtio_net_queues", "4", Verdict::Live, r#""virtio_net_queues":"1""#),
        ("cpu_type", "", Verdict::Live, "qemu64"),
        ("kvm_extra", "-device virtio-rng-pci", Verdict::Live, "ganeti-rng"),
        ("security_model", "pool", Verdict::Live, "security_model=pool is not imported"),
        ("disk_type", "ide", Verdict::Reboot, "IDE"),
        ("cdrom_image_path", "/srv/a.iso", Verdict::Reboot, "whose names may change"),
        ("cdrom_image_path", &format!("http://a:{}@b/", sample::SECRET), Verdict::Refused, "is a URL"),
        ("cpu_mask", "1-3", Verdict::Live, "1-3"),
        ("mem_path", "/dev/hugepages/", Verdict::Reboot, "huge pages"),
        ("mem_path", "/dev/shm", Verdict::Refused, "expected /dev/hugepages"),
        (
            "kvm_extra",
            "-device vfio-pci,host=0000:AF:00.1,id=x -device virtio-rng-pci",
            Verdict::Reboot,
            "pci-af-00-1",
        ),
        ("kvm_extra", "-device vfio-pci,host=01:00.0,romfile=/rom", Verdict::Refused, "other QEMU arguments"),
        (
            "kvm_extra",
            "-tpmdev emulator,id=t,chardev=c -device tpm-tis,tpmdev=t",
            Verdict::Refused,
            "has a TPM",
        ),
        ("spice_bind", "0.0.0.0", Verdict::Refused, "SPICE"),
        ("nic_type", "pcnet", Verdict::Refused, "nic_type=pcnet"),
        ("kvm_extra", sample::SECRET, Verdict::Refused, "kvm_extra"),
    ] {
        assert_verdict(&changed("file1", |it| it["hvparams"][name] = json!(value)), verdict, part);
    }
}

#[test]
fn every_reason_is_listed() {
    let source = changed("ext1", |it| {
        it["hvparams"] = json!({ "soundhw": "ac97", "acpi": false });
        it["nics"][0]["nicparams"]["mode"] = json!("openvswitch");
    });
    ["soundhw", "acpi=True", "openvswitch", "ExtStorage"]
        .iter()
        .for_each(|part| assert_verdict(&source, Verdict::Refused, part));
}

#[test]
fn devices_get_ganetis_slots() {
    for (disk_type, port) in [("paravirtual", 1), ("ide", 1), ("scsi-hd", 0)] {
        let source = changed("file1", |it| it["hvparams"]["disk_type"] = json!(disk_type));
        assert_eq!(source.slots()[&source.nics[0].id], port, "{disk_type}");
    }
}

#[test]
fn a_running_guest_keeps_its_slots_and_is_compared_with_its_configuration() {
    let running = |more: &[&str], change: fn(&mut Value)| {
        let ((runtime, mut line), mut source) = (sample::runtime(), changed("file1", change));
        line.extend(more.iter().map(ToString::to_string));
        source.set_guest(Some(SourceGuest::parse(runtime.to_string().as_bytes(), &line).unwrap()));
        source
    };
    let source = running(&["-qmp", "unix:/a", "-S"], |_| ());
    assert_verdict(&source, Verdict::Live, "");
    assert_eq!(
        (source.slots()[&source.nics[0].id], source.params.hv.get("machine_version")),
        (8, Some("pc-i440fx-7.2"))
    );
    assert_verdict(&running(&["-device", sample::SECRET], |_| ()), Verdict::Reboot, "wrapper");
    assert_verdict(&running(&[], |it| it["nics"] = json!([])), Verdict::Reboot, "--hotplug");
    assert_verdict(&running(&[], |it| it["admin_state"] = json!("down")), Verdict::Refused, "not marked up");
}

#[test]
fn errors_name_the_place_and_never_the_value() {
    for (pointer, value, part) in [
        ("/version", json!(2_160_000), "cfgupgrade"),
        ("/version", json!(3_020_000), "Ganeti 3.2"),
        (
            "/cluster/osparams_private_cluster/none",
            json!(sample::SECRET),
            "osparams_private_cluster.none has an unexpected value",
        ),
        ("/cluster/beparams", json!({}), "cluster.beparams lacks the field default"),
        ("/disks", json!({}), "lacks the disks of instance"),
        ("/nodes", json!({}), "lacks the master node"),
        ("", json!(sample::SECRET), "not a Ganeti configuration"),
    ] {
        let mut config = sample::config("/srv");
        *config.pointer_mut(pointer).unwrap() = value;
        let error = parse(&config).err().unwrap();
        assert!(error.contains(part) && !error.contains(sample::SECRET), "{error}");
    }
    let text = sample::config("/srv").to_string();
    assert!(GanetiConfig::parse(&text.as_bytes()[..900]).err().unwrap().contains("not valid JSON"));
}

/// Digests are stored, so a change would close the way back for instances that an earlier release has imported.
#[test]
fn the_digest_of_a_record_is_stable() {
    assert_eq!(changed("drbd1", |_| ()).record.digest.to_string(), "2cd058c4-4c2f-5864-88cb-479bc64524ff");
}

#[test]
fn settings_that_muster_lacks_are_noted() {
    let mut config = sample::config("/srv");
    config["cluster"]["diskparams"]["plain"]["stripes"] = json!(2);
    config["cluster"]["mac_prefix"] = json!("aa:11:22");
    config["cluster"]["default_iallocator"] = json!("hail");
    let notes = Vec::from_iter(
        parse(&config)
            .unwrap()
            .cluster()
            .notes
            .0
            .into_iter()
            .map(|it| it.reason.replace(" is not imported", "")),
    );
    assert_eq!(
        notes,
        ["mac_prefix=\"aa:11:22\"", "diskparams/plain/stripes=2", "the private parameter token of OS none"]
    );
    assert_verdict(
        &changed("file1", |it| it["beparams"]["maxmem"] = json!(64)),
        Verdict::Live,
        "does not balloon",
    );
}

#[test]
fn ide_disks_of_ganeti_3_1_get_a_note() {
    let mut config = sample::config("/srv");
    config["version"] = json!(3_010_000);
    config["cluster"]["hvparams"]["kvm"]["disk_type"] = json!("ide");
    assert_verdict(&parse(&config).unwrap().instances()[0], Verdict::Reboot, "other serial numbers");
}
