//! Tests of the operations that command lines produce, and of the usage errors that precede any connection.

use muster_core::params::{BeParams, HvParams, Params};

use super::hooks::asked;

fn words(line: &str) -> Vec<String> {
    shlex::split(line).unwrap()
}

/// Returns the wire form of a command line's operations.
#[track_caller]
fn operations(line: &str) -> Vec<muster_proto::v1::Operation> {
    asked(&words(line)).unwrap_or_else(|failure| panic!("{line}: {failure}")).1.operations
}

const ADD: &str = "instance add -t file -n node1 -o none web1";
const IMPORT: &str = "backup import -t file -n node1 --src-node node2 web1";
const MODIFY: &str = "instance modify web1";

#[test]
fn equivalent_spellings_produce_the_same_operation() {
    for (command, one, other) in [
        (ADD, "-s 1G --swap-size 8", "--disk 1:size=8,name=sdb --disk=0:size=1g,name=sda"),
        (ADD, "-s 1 -m 2G -p 2", "-s1 --backend-parameters maxmem=2048,vcpus=2"),
        (ADD, "-s 1 -B memory=1G -B vcpus=2", "-s 1 --backend=minmem=1G,maxmem=1G,vcpus=2"),
        (ADD, "-s 1 -i pool --network lan", "-s 1 --net 0:ip=pool,network=lan"),
        (ADD, "-s 1 -i 192.0.2.1 --net 1", "-s 1 --net 0:ip=192.0.2.1 --net 1"),
        (ADD, "-s 1", "-s 1 -i none --no-name-check --no-ip-check --no-conflicts-check -H kvm"),
        (ADD, "-s 1 -H kvm:no_serial_console", "-s 1 --hypervisor-parameters serial_console=false"),
        ("instance add -t file -n node1 -s 1 web1", "--no-install", "--no-install -o none"),
        (MODIFY, "--net -1:add,link=br1", "--net add:link=br1 -f"),
        (MODIFY, "-H vga=std -i none", "-H vga=std -i none --no-hotplug"),
        (MODIFY, "-H vga=std", "-H vga=std --hotplug"),
        (MODIFY, "--disk -1:remove", "--disk remove --hotplug-if-possible"),
        (MODIFY, "-i none --net 0:name=a", "-i none --net 0:modify,name=a"),
        (MODIFY, "-i none --net 0:name=a --hotplug-if-possible", "--net 0:modify,ip=none,name=a"),
        (MODIFY, "-H -cpu_type -O -a", "-H cpu_type=default --os-parameters a=default"),
        (MODIFY, "-t drbd -n node2", "--disk-template mirror --node node2"),
        ("instance shutdown web1", "--timeout 5", "--shutdown-timeout=5 --instance"),
        ("instance grow-disk web1", "SDA 1G", "sda 1024 --no-wait"),
        ("cluster modify", "--accel tcg --nic bridge:br0", "-H kvm:accel=tcg -N mode=bridged,link=br0"),
        ("cluster modify", "--vg-name vg0", "-D plain:vg=vg0"),
        ("cluster modify", "--allow-path /srv/boot/", "--allow-path /srv/boot"),
        ("cluster modify", "--enabled-disk-templates file", "--ipolicy-disk-templates file"),
        ("cluster init dev", "", "--enabled-hypervisors kvm --ganeti-compat no"),
        ("cluster", "renew-certs --new-ca", "renew-crypto -f --new-cluster-certificate"),
        ("cluster", "renew-certs", "renew-crypto --new-node-cert"),
    ] {
        let (one, other) = (format!("{command} {one}"), format!("{command} {other}"));
        assert_eq!(operations(&one), operations(&other), "{one}");
    }
}

#[test]
fn flags_reach_the_operation() {
    for (line, field) in [
        ("instance remove web1 --shutdown-timeout 7", "shutdown_timeout_s: Some(7)"),
        ("instance failover web1 --shutdown-timeout 7", "shutdown_timeout_s: Some(7)"),
        ("instance move -n node2 web1 --shutdown-timeout 7", "shutdown_timeout_s: Some(7)"),
        ("instance reboot -t full web1 --shutdown-timeout 7", "shutdown_timeout_s: Some(7)"),
        ("backup export -n node2 web1 --shutdown-timeout 7", "shutdown_timeout_s: Some(7)"),
        ("instance migrate web1 --ignore-cpu-mismatch", "ignore_cpu_mismatch: true"),
        ("node migrate node1 --ignore-cpu-mismatch", "ignore_cpu_mismatch: true"),
        ("instance modify -t mirror -n node2 --no-wait-for-sync web1", "no_wait_for_sync: true"),
        ("instance modify --net 0:link=br1 web1", r#"hotplug: "if-possible""#),
        ("instance modify --net 0:link=br1 --network lan web1", r#"hotplug: """#),
        ("instance modify --disk remove --hotplug web1", r#"hotplug: "required""#),
        ("instance modify --net add --no-hotplug web1", r#"hotplug: "never""#),
        ("instance modify -m 1G --no-hotplug web1", r#"hotplug: "never""#),
        ("instance reinstall -o a+b --force-variant web1", "force_variant: true"),
        ("instance recreate-disks --disk -1 --disk data web1", r#"disks: ["-1", "data"]"#),
        (&format!("{IMPORT} -i none"), "omit_ip: true"),
        (&format!("{IMPORT} --network none"), "omit_network: true"),
    ] {
        let found = format!("{:?}", operations(line));
        assert!(found.contains(field), "{line}: {found}");
    }
}

#[test]
fn bad_input_is_a_usage_error_that_names_the_parameter() {
    for (command, rest, part) in [
        (ADD, "", "--os-size"),
        (ADD, "--swap-size 1G", "disk 0 has no size"),
        (ADD, "--disk 0:size=1G --disk 2:size=1G", "disk 1 has no size"),
        (ADD, "--disk 0:size=1G -s 1G", "cannot be used with"),
        (ADD, "--disk 16:size=1G", "an index from 0 to 15"),
        (ADD, "--disk 0:size=big", "size=big: expected"),
        (ADD, "--disk 0:adopt=../lv0", "invalid volume name"),
        (ADD, "-s 1 --net 0 --net 0", "NIC 0 is given twice"),
        (ADD, "-s 1 --net 0:mode=openvswitch", "mode=openvswitch: expected"),
        (ADD, "-s 1 --net 0:ip=pool -i none", "ip is given twice"),
        (ADD, "-s 1 --no-nics --net 0", "cannot be used with"),
        (ADD, "-s 1 -m 1G -B memory=1G", "maxmem is given twice: -m"),
        (ADD, "-s 1 -H xen-pvm:kernel_path=", "unsupported hypervisor xen-pvm"),
        (IMPORT, "--src-dir export/web1", "an absolute path"),
        (MODIFY, "-p 2 -B vcpus=2", "vcpus is given twice: -p"),
        (MODIFY, "-B vcpus=1 -B vcpus=2", "vcpus is given twice"),
        (MODIFY, "-B vpcus=2", "did you mean vcpus"),
        (MODIFY, "-H disk_cache=fast", "disk_cache=fast: expected"),
        (MODIFY, "--network lan --net 0:network=wan", "network is given twice"),
        (MODIFY, "--disk 0:detach", "unsupported disk action detach"),
        (MODIFY, "--net add --hotplug --no-hotplug", "cannot be used with"),
        (MODIFY, "--offline --online", "cannot be used with"),
        (MODIFY, "-m 1G -n node2", "--disk-template"),
        (MODIFY, "--disk remove 1", "takes one instance, not several: web1, 1"),
        (MODIFY, "--no-cloud-init --ssh-key a.pub", "cannot be used with"),
        (MODIFY, "--no-user-data --user-data a.yaml", "cannot be used with"),
        (MODIFY, "--ssh-key - --user-data -", "standard input can be read only once"),
        (MODIFY, "--ssh-key /nonexistent.pub", "/nonexistent.pub"),
        (MODIFY, "--ssh-key 'ssh-ed25519 AAAAC3'", "expected the name of a file"),
        (ADD, "-s 1 --os-parameters-secret -a", "cannot be removed"),
        ("network modify lan", "--dns ns.example.org", "it must be IP addresses"),
        ("instance start", "--all web1", "cannot be used with"),
        ("instance start", "--primary --tags a", "cannot be used with"),
        ("instance start", "--primary", "<INSTANCE>"),
        ("instance start", "--primary a:b", "'a:b' for '<NODE>'"),
        ("instance reboot", "a:b", "'a:b' for '<INSTANCE>'"),
        ("cluster modify", "--accel kvm -H accel=tcg", "accel is given twice: --accel"),
        ("cluster modify", "-D rbd:pool=a", "gnt-storage add NAME rbd"),
        ("cluster modify", "--specs-cpu-count max=many", "many"),
        ("cluster init dev", "--enabled-hypervisors kvm,xen-pvm", "one hypervisor"),
        ("os modify debian", "", "at least one of"),
        ("group modify default", "", "at least one of"),
    ] {
        let line = format!("{command} {rest}");
        let failure = asked(&words(&line)).expect_err(&line);
        assert!(failure.code() == 2 && failure.to_string().contains(part), "{line}: {failure}");
    }
}

#[test]
fn help_lists_the_names_of_the_tables() {
    for command in ["gnt-instance add", "gnt-instance modify", "gnt-instance start", "gnt-cluster modify"] {
        let argv = words(&format!("{command} --help")).into_iter().map(Into::into).collect();
        let help = crate::args::parse(argv).unwrap_err().to_string();
        for def in HvParams::TABLE.iter().chain(BeParams::TABLE) {
            assert!(help.contains(def.name), "{command}: {}", def.name);
        }
    }
}
