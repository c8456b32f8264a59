//! Tests of the parameter tables.

use super::*;

fn change<T: ParamSet>(list: &str) -> ParamChange<T> {
    ParamChange::parse(list).unwrap()
}

fn layer<T: ParamSet>(list: &str) -> Overrides<T> {
    Overrides::default().changed(&change(list)).unwrap()
}

fn refusal<T: ParamSet>(list: &str) -> String {
    ParamChange::<T>::parse(list).unwrap_err().to_string()
}

fn check_table<T: Params>() {
    let rows = || T::TABLE.iter().chain(T::OTHERS);
    for def in rows() {
        assert_eq!(rows().filter(|other| other.name == def.name).count(), 1, "{}", def.name);
        assert!(!def.doc.is_empty(), "{}", def.name);
        if def.support != Support::Refused {
            assert_eq!(T::canonical(def.name, def.default).as_deref(), Ok(def.default), "{}", def.name);
        }
        let error = T::canonical(def.name, "\u{1}").unwrap_err().to_string();
        assert!(error.contains(def.name) && !error.contains('\u{1}'), "{error}");
    }
    assert!(T::default().to_map().is_empty());
}

#[test]
fn rows_are_unique_documented_and_have_canonical_defaults() {
    check_table::<HvParams>();
    check_table::<BeParams>();
    check_table::<DiskParams>();
    check_table::<UpkeepParams>();
    check_table::<NicParams>();
}

#[test]
fn later_layers_win_and_settings_name_the_layer() {
    let (cluster, own) = (layer("memory=1G,vcpus=2"), layer("maxmem=512M"));
    let all = settings::<BeParams>(&[(Layer::Cluster, &cluster), (Layer::Instance, &own)]);
    let found =
        |name| all.iter().find(|it| it.def.name == name).map(|it| (it.value.as_str(), it.layer)).unwrap();
    assert_eq!(found("maxmem"), ("512", Layer::Instance));
    assert_eq!(found("minmem"), ("512", Layer::Cluster), "minmem never exceeds maxmem");
    assert_eq!(found("vcpus"), ("2", Layer::Cluster));
    assert_eq!(found("auto_balance"), ("True", Layer::BuiltIn));
}

#[test]
fn lists_follow_ganetis_syntax() {
    let hv = change::<HvParams>(
        r"cpu_type=IvyBridge\,+pcid,vhost_net,no_serial_console,-root_path,no_initrd_path",
    );
    let typed =
        r"cpu_type=IvyBridge\,+pcid,initrd_path=,root_path=default,serial_console=False,vhost_net=True";
    assert_eq!(hv.to_string(), typed);
    assert_eq!(change::<HvParams>(typed), hv);
    assert_eq!(
        layer::<HvParams>("root_path=/dev/sda,accel=tcg").changed(&hv).unwrap().get("root_path"),
        None
    );
    assert_eq!(syntax::hypervisor_list("kvm:a=b:c"), Ok("a=b:c"));
    assert_eq!(syntax::hypervisor_list("a=b:c"), Ok("a=b:c"));
    assert!(syntax::hypervisor_list("xen-pvm:a=b").unwrap_err().0.contains("xen-pvm"));
}

#[test]
fn errors_name_the_parameter_the_value_and_the_accepted_values() {
    for (list, expected) in [
        (
            "disk_cache=fast",
            "invalid hypervisor parameter disk_cache=fast: expected auto, writeback, none or writethrough",
        ),
        ("disk_cach=none", "unknown hypervisor parameter disk_cach: did you mean disk_cache?"),
        (
            "acpi=false",
            "unsupported hypervisor parameter acpi=false: a clean shutdown needs ACPI; only True is",
        ),
        (
            "kvm_extra=-sandbox off",
            "kvm_extra=-sandbox off: expected an empty value or `-device virtio-rng-pci`",
        ),
        ("kernel_path=/boot/../etc/shadow", "kernel_path=/boot/../etc/shadow: expected an absolute path"),
        ("cpu_type=host -x", "cpu_type=host -x: expected auto, host or a QEMU CPU model"),
        ("accel=tcg,accel=kvm", "parameter accel is given twice"),
    ] {
        assert!(refusal::<HvParams>(list).contains(expected), "{}", refusal::<HvParams>(list));
    }
    assert!(refusal::<BeParams>("memory=1G,maxmem=2G").contains("maxmem is given twice"));
    assert!(refusal::<BeParams>("vcpus=0").contains("vcpus=0: expected a whole number from 1 to 1024"));
    assert!(refusal::<OsParams>("a b=c").contains("invalid OS parameter name a b"));
    assert!(change::<HvParams>("migration_bandwidth=9").refuse_cluster_only().is_err());
    assert_eq!(change::<HvParams>("use_chroot,accel=tcg,-kvm_path").warnings().len(), 1);
}

#[test]
fn resolved_values_are_stored_sparsely_and_unknown_ones_are_refused() {
    let hv: HvParams = resolve(&[&layer("accel=tcg,disk_type=paravirtual,use_chroot")]);
    assert_eq!(serde_json::to_string(&hv).unwrap(), r#"{"accel":"tcg"}"#);
    assert_eq!(serde_json::from_str::<HvParams>(r#"{"accel":"tcg"}"#).unwrap(), hv);
    assert!(serde_json::from_str::<HvParams>(r#"{"uefi":"True"}"#).is_err());
}

#[test]
fn a_link_implies_a_bridge_and_a_routed_nic_drops_it() {
    let apply =
        |inherited, list| change::<NicParams>(list).apply(&layer(inherited), &layer("")).unwrap().to_string();
    assert_eq!(apply("", "link=br1"), "link=br1,mode=bridged");
    assert_eq!(apply("mode=routed", "link=100"), "link=100");
    assert_eq!(apply("mode=bridged,link=br0", "mode=routed"), "link=,mode=routed");
    assert_eq!(apply("mode=bridged,link=br0", "vlan=100:20:10"), "vlan=.100:10:20");
    for wrong in ["0", "4095", ":", "1:1", "a", "1:"] {
        assert_eq!(Vlan::parse(wrong), None, "{wrong}");
    }
    for form in ["none", "user", "bridge:br-0"] {
        let own = Overrides::default().changed(&ParamChange::from_short_form(form).unwrap()).unwrap();
        assert_eq!(resolve::<NicParams>(&[&own]).short_form(), form);
    }
    assert_eq!(ParamChange::from_short_form("bridge:-x"), None);
}
