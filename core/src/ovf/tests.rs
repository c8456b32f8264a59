//! Tests of the translation, on variations of the fuzzer's descriptors.

use super::*;
use crate::{
    devices::DeviceSettings,
    disk_template::DiskTemplate,
    names::NetworkName,
    ops::{InstanceAdd, examples},
    params::Overrides,
};

const VMWARE: &str = include_str!("../../../tests/fuzz/corpus/ovf/vmware.ovf");
const VIRTUALBOX: &str = include_str!("../../../tests/fuzz/corpus/ovf/virtualbox.ovf");
const OVIRT: &str = include_str!("../../../tests/fuzz/corpus/ovf/ovirt.ovf");
const GANETI: &str = include_str!("../../../tests/fuzz/corpus/ovf/ganeti.ovf");

fn request() -> ImportRequest {
    let name = examples::instance_add(DiskTemplate::File, None).name;
    InstanceAdd { disks: Vec::new(), ..InstanceAdd::new(name, DiskTemplate::File, 1) }.into()
}

/// Shows a plan or its error as text.
fn outcome(descriptor: &str, request: &ImportRequest) -> String {
    let ImportPlan { instance, files, losses, warnings } =
        match plan(descriptor, request, &Overrides::default()) {
            Ok(plan) => plan,
            Err(error) => return format!("error: {error}"),
        };
    let sizes = Vec::from_iter(instance.disks.iter().filter_map(|it| it.size_mib));
    let files = Vec::from_iter(files.iter().map(|it| format!("{}={}", it.disk, it.name.as_str()))).join(",");
    let nics = Vec::from_iter(instance.nics.iter().flat_map(|it| it.to_pairs().into_values())).join(",");
    format!(
        "<{}> <{}> {sizes:?} <{files}> <{nics}>\n{}",
        instance.hv,
        instance.be,
        [losses, warnings].concat().join("\n")
    )
}

#[track_caller]
fn check(descriptor: &str, request: &ImportRequest, expected: &[&str]) {
    let found = outcome(descriptor, request);
    for text in expected {
        assert!(found.contains(text), "no {text} in {found}");
    }
}

#[track_caller]
fn varied(changes: &[(&str, &str)], expected: &[&str]) {
    let text = changes.iter().fold(VMWARE.to_owned(), |text, (old, new)| {
        assert!(text.contains(old), "{old}");
        text.replace(old, new)
    });
    check(&text, &request(), expected);
}

#[test]
fn each_dialect_is_read_and_its_losses_are_named() {
    let hv = "<cpu_cores=2,disk_type=scsi-hd,firmware=bios,machine_version=q35,nic_type=vmxnet3,scsi_controller_type=pvscsi>";
    varied(&[], &[hv, "<maxmem=1024,vcpus=2> [4, 3, 2] <0=root.vmdk,2=data.vmdk.gz> <>"]);
    varied(
        &[],
        &[
            "shop.nvram",
            "vmware.vmci",
            "password",
            "cpuHotAddEnabled",
            "Front",
            "00:50:56:00:00:0a",
            "\"small\" is used",
        ],
    );
    assert!(!outcome(VMWARE, &request()).contains("hunter2"));

    let keep = ImportRequest { keep_macs: true, ..request() };
    let hv = "<disk_type=ide,firmware=uefi,machine_version=q35,nic_type=paravirtual>";
    check(VIRTUALBOX, &keep, &[hv, "<maxmem=512,vcpus=1> [2097152]", "<08:00:27:00:00:0b>"]);
    check(
        VIRTUALBOX,
        &keep,
        &["sound", "ssh", "pcnet32", "NIC 1 was disconnected", "UEFI variables", "license"],
    );
    check(&VIRTUALBOX.replace("\"None\"", "\"v2_0\""), &keep, &["contents of the TPM"]);

    let hv = "<disk_type=paravirtual,firmware=bios,machine_version=pc,nic_type=rtl8139>";
    check(
        GANETI,
        &keep,
        &[hv, "<aa:00:00:00:00:0c>", "/srv/kernel", "br7", "prod", "no memory", "no stated capacity"],
    );
    check(&GANETI.replace("paravirtual", "scsi-hd"), &keep, &["scsi_controller_type=lsi"]);
}

#[test]
fn a_missing_model_is_replaced_by_one_that_the_os_has_a_driver_for() {
    let (windows, lsi, efi) =
        (("debian12_64", "windows11_64"), ("VirtualSCSI", "lsilogicsas"), ("\"bios\"", "\"efi\""));
    varied(&[lsi], &["=virtio-scsi-pci", "(\"lsilogicsas\"): the guest gets virtio SCSI"]);
    varied(&[lsi, ("vmware.vmci", "vmware.sata.ahci")], &["disk_type=ide", "q35"]);
    varied(&[lsi, windows], &["disk_type=ide", "q35", "use_localtime=True", "hyperv=True", "gets SATA"]);
    varied(&[efi], &["firmware=uefi", "=virtio-scsi-pci", "cannot boot"]);
    varied(&[("Type>6<", "Type>5<")], &["disk_type=ide", "machine_version=pc"]);
    varied(&[("VmxNet3", "PCNet32")], &["nic_type=paravirtual"]);
    varied(&[("VmxNet3", "PCNet32"), windows], &["nic_type=e1000,"]);
    varied(
        &[efi, ("\"false\"", "\"true\""), ("vmci", "vtpm")],
        &["secure_boot=True", "tpm=True", "contents of the TPM"],
    );
}

#[test]
fn the_request_takes_precedence() {
    let mut request = ImportRequest { configuration: Some("large".to_owned()), ..request() };
    request.networks.insert("Front".to_owned(), NetworkName::parse("lan").unwrap());
    check(VMWARE, &request, &["maxmem=8192", "[4, 30, 2]", "<lan>"]);
    request.instance.be = examples::params("maxmem=64,vcpus=3");
    request.instance.hv = examples::params("disk_type=paravirtual");
    request.instance.disks = examples::devices(&["0:size=9", "1:size=1", "3:size=7"]);
    request.instance.nics = examples::devices(&["0:link=br1"]);
    check(VMWARE, &request, &["<disk_type=paravirtual,", "<maxmem=64,vcpus=3> [9, 1, 2, 7]", "br1"]);
    assert!(!outcome(VMWARE, &request).contains("lan"));
    check(&VMWARE.replace("Front", "Back"), &request, &["no network \"Front\": it has \"Back\""]);
    request.instance.disks = examples::devices(&["0:size=3"]);
    check(VMWARE, &request, &["disk 0 cannot shrink from 4M to 3M"]);
    check(GANETI, &request, &["no configuration \"large\": it has none"]);
}

#[test]
fn the_guest_boots_from_its_own_boot_disk() {
    let defaults = Overrides::from_pairs([("kernel_path", "/srv/kernel")]).unwrap();
    assert_eq!(plan(VMWARE, &request(), &defaults).unwrap().instance.hv.get("kernel_path"), Some(""));
    let order = "<vmw:BootOrderSection vmw:instanceId='4' vmw:type='disk'/></VirtualSystem>";
    varied(&[("</VirtualSystem>", order)], &["<0=data.vmdk.gz,1=root.vmdk>"]);
}

#[test]
fn one_of_several_machines_must_be_selected() {
    let both = VMWARE
        .replace("<VirtualSystem ", "<VirtualSystemCollection><VirtualSystem ovf:id='db'/><VirtualSystem ");
    let both = both.replace("</Envelope>", "</VirtualSystemCollection></Envelope>");
    check(&both, &request(), &["select one of \"db\", \"shop\" with --system"]);
    check(&both, &ImportRequest { system: Some("shop".to_owned()), ..request() }, &["[4, 3, 2]"]);
}

#[test]
fn bad_descriptors_are_refused_with_the_value() {
    for name in ["../a", "/a", "a/b", "..", ".a", "", "a\\b", "file:///a", "a&#10;b"] {
        varied(&[("root.vmdk", name)], &["error: the descriptor refers to"]);
    }
    for (old, new, expected) in [
        ("<Envelope", "<!DOCTYPE a [<!ENTITY b 'c'>]><Envelope", "has a DOCTYPE"),
        ("&amp;", "&b;", "not valid XML"),
        ("Envelope", "html", "its root is \"html\""),
        ("4194304", "-1", "has the size \"-1\""),
        ("4194304", "18446744073709551615", "at most 1024T"),
        ("2^30", "2^64", "the memory has the unit \"byte * 2^64\""),
        ("Quantity>2<", "Quantity>two<", "\"two\" vCPUs"),
        ("Quantity>2<", "Quantity>0<", "vcpus"),
        ("disk/root", "disk/other", "\"ovf:/disk/other\""),
        ("fileRef=\"f1\"", "fileRef=\"f9\"", "\"f9\""),
        ("fileRef=\"f1\"", "parentRef=\"data\"", "parent disk"),
        ("compression=", "chunkSize=", "split into chunks"),
        ("${spool}", "0", "--disk 1:size=SIZE"),
        ("debian12_64Guest", "arm-debian12-64", "x86"),
    ] {
        varied(&[(old, new)], &["error: ", expected]);
    }
}

#[test]
fn depth_and_size_are_bounded() {
    check(&("<a>".repeat(60_000) + &"</a>".repeat(60_000)), &request(), &["its root is"]);
    check(&("<a>".repeat(90_000) + &"</a>".repeat(90_000)), &request(), &["too deeply nested"]);
    check(&" ".repeat(DESCRIPTOR_BYTES_MAX + 1), &request(), &["more than 2097152 bytes"]);
    check(&format!("<a{}/>", " b=''".repeat(3000)), &request(), &["too many"]);
    let with = |item: &str, count| {
        VMWARE.replace("<VirtualHardwareSection>", &format!("<VirtualHardwareSection>{}", item.repeat(count)))
    };
    check(&with("<Item/>", 600), &request(), &["more than 512"]);
    check(&with("<Item><ResourceType>10</ResourceType></Item>", 8), &request(), &["has 9 NICs"]);
}

#[test]
fn a_manifest_yields_the_strongest_digest() {
    let (short, long) = ("a".repeat(40), "B".repeat(64));
    let manifest =
        Manifest::parse(&format!("SHA2-256(a (1))= {long}\r\n\nSHA1 (a (1)) = {short}\n")).unwrap();
    assert_eq!(manifest.digest("a (1)"), Some(&Digest { algorithm: Algorithm::Sha256, hex: "b".repeat(64) }));
    assert_eq!(manifest.digest("a"), None);
    assert!(Manifest::parse(&format!("\nSHA256(a)= {short}")).unwrap_err().0.starts_with("line 2 "));
}

#[test]
fn an_export_of_ovirt_is_the_same_machine_or_says_what_differs() {
    let keep = ImportRequest { keep_macs: true, ..request() };
    let hv = "<cpu_cores=2,cpu_threads=2,disk_type=paravirtual,firmware=uefi,machine_version=q35,nic_type=paravirtual,tpm=True>";
    let devices = "<maxmem=256,vcpus=4> [1024, 2048] <0=f1,1=f0> <56:6f:00:00:00:02,56:6f:00:00:00:10>";
    let losses = [
        "settings: \"VmInit\"\n",
        "watchdog",
        "deactivation of the disk \"data",
        "write protection",
        "NIC 1 was disc",
    ];
    check(OVIRT, &keep, &[&[hv, devices][..], &losses].concat());
    let found = outcome(OVIRT, &keep);
    assert!(!["hunter2", "DeleteProtected", "not stated"].iter().any(|it| found.contains(it)), "{found}");
    for (old, new, expected) in [
        ("Type>2<", "Type>0<", "firmware=bios,machine_version=pc"),
        ("Type>2<", "Type>1<", "firmware=bios,machine_version=q35"),
        ("BiosType>2<", "BiosType>3<", "secure_boot=True"),
        ("BiosType>2<", "BiosType>-1<", "error: oVirt's BiosType \"-1\" is unknown"),
        ("\"VirtIO\"", "\"VirtIO_SCSI\"", "scsi_controller_type=virtio-scsi-pci"),
        ("SubType>3<", "SubType>2<", "nic_type=e1000,"),
    ] {
        check(&OVIRT.replace(old, new), &keep, &[expected]);
    }
}

#[test]
fn nics_are_ordered_by_their_addresses_as_vcloud_director_states_them() {
    let nic = |address: u8| {
        format!(
            "<Item><r:ResourceType>10</r:ResourceType><r:AddressOnParent>{address}</r:AddressOnParent>\
             <r:Address>02:00:00:00:00:{address:02}</r:Address></Item>"
        )
    };
    let others = format!("{}<vmw:Config vmw:key=\"firmware", [10, 0, 2].map(nic).concat());
    let text = VMWARE.replace("<vmw:Config vmw:key=\"firmware", &others);
    let text = text.replace("<r:Connection>", "<r:AddressOnParent>1</r:AddressOnParent><r:Connection>");
    let order = "<02:00:00:00:00:00,00:50:56:00:00:0a,02:00:00:00:00:02,02:00:00:00:00:10>";
    check(&text, &ImportRequest { keep_macs: true, ..request() }, &[order]);
}
