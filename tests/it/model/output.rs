//! Listings and `info`: YAML, origins of parameters, fields, units, order and `ganeti_compat`.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{
    cluster::{Cluster, Output, run, start, wait_for},
    python::python,
};

/// Runs `gnt` with arguments that may contain blanks.
fn gnt(cluster: &Cluster, arguments: &[&str]) -> Output {
    run(cluster.gnt_command(arguments))
}

/// Loads a command's output with PyYAML, as Ganeti's scripts do.
fn yaml(cluster: &Cluster, line: &str) -> Value {
    let mut command = Command::new(python());
    command.args([
        "-c",
        "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin.buffer), sys.stdout, default=str)",
    ]);
    serde_json::from_str(&start(command, &cluster.ok(line).stdout).finish().exits(0).stdout).unwrap()
}

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.ok(&format!("{line} --json")).stdout).unwrap()
}

/// Returns the words of a command's output.
fn words(cluster: &Cluster, line: &str) -> String {
    cluster.ok(line).stdout.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn info_is_yaml_whatever_the_values_contain() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t mirror -n node1:node2 -o none --disk 0:size=1M,name=yes --net 0:mac=52:54:00:12:34:56 web1");
    cluster.ok("instance add-tags web1 null 1.5");
    let odd = [
        "a: b #c",
        "'x' \"y\"",
        "{a} [b] *c &d !e",
        "007",
        "1_000",
        "1:30",
        "2026-01-02",
        "~",
        "off",
        "- ä",
        "%a",
    ];
    for value in odd {
        gnt(&cluster, &["instance", "modify", "-H", &format!("kernel_args={value}"), "web1"]).exits(0);
        gnt(&cluster, &["cluster", "modify", "-H", &format!("kvm:root_path={value}")]).exits(0);
        let params = &yaml(&cluster, "instance info web1")[0]["Hypervisor parameters"];
        assert_eq!(
            (&params["kernel_args"], &params["root_path"]),
            (&json!(value), &json!(format!("default ({value})")))
        );
    }
    let web1 = &yaml(&cluster, "instance info --all")[0];
    assert_eq!((&web1["Instance name"], &web1["Tags"]), (&json!("web1"), &json!(["1.5", "null"])));
    assert_eq!(
        (&web1["Nodes"][0]["primary"], &web1["NICs"][0]["MAC"]),
        (&json!("node1"), &json!("52:54:00:12:34:56"))
    );
    let disk = &web1["Disks"][0];
    assert_eq!((&disk["disk/0"], &disk["name"]), (&json!("mirror, size 1M"), &json!("yes")));
    assert!(disk["replicas"][0]["DISK_ID"].is_number() && disk["logical_id"].is_array(), "{disk}");
    let configured = &yaml(&cluster, "instance info --static web1")[0];
    assert_eq!((&configured["State"], &configured["Status"]), (&json!("configured to be up"), &Value::Null));

    let node = &yaml(&cluster, "node info node2")[0];
    assert_eq!((&node["Node name"], &node["drained"]), (&json!("node2"), &json!(false)));
    assert_eq!(node["secondary for instances"], json!(["web1"]));
    let info = yaml(&cluster, "cluster info");
    assert_eq!((&info["Master node"], &info["ganeti_compat"]), (&json!("node1"), &json!(false)));
    assert_eq!(info["Hypervisor parameters"]["fake"]["root_path"], json!("%a"));
}

#[test]
fn info_shows_origins_and_pending_changes() {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify -B vcpus=2 --ipolicy-vcpu-ratio 3");
    cluster.ok("instance add -t diskless -n node1 -o none -B maxmem=256 web1");
    let origins = [
        "    maxmem: 256\n",
        "    vcpus: default (2)  # cluster\n",
        "    accel: default (auto)  # built-in\n",
    ];
    cluster.ok("instance info web1").says(&origins).does_not_say("Pending changes");
    cluster.ok("cluster info").says(&["    vcpus: 2\n", "    maxmem: 128  # built-in\n", "  vcpu-ratio: 3"]);
    cluster.ok("group info default").says(&["vcpu-ratio: default (3"]);
    assert_eq!(
        json(&cluster, "instance info web1")["parameters"]["be"]["vcpus"],
        json!({"value": 2, "source": "cluster"})
    );

    cluster.ok("instance modify -B maxmem=512 web1");
    wait_for("the change is pending", || {
        words(&cluster, "instance list --no-headers -o pending") == "be/maxmem"
    });
    let pending = &yaml(&cluster, "instance info web1")[0]["Pending changes"];
    assert_eq!(pending, &json!({"be/maxmem": {"running": "256", "configured": "512"}}));
    assert_eq!(words(&cluster, "instance list --no-headers -o oper_ram,be/maxmem"), "256M 512M");
}

#[test]
fn every_field_can_be_listed_and_filtered() {
    let cluster = Cluster::up(2);
    cluster.ok("network add --network 192.0.2.0/28 lan");
    cluster.ok("network connect -N link=br0,vlan=7 lan default");
    cluster.ok("cluster modify -N mode=bridged,link=br9");
    cluster.ok(
        "instance add -t mirror -n node1:node2 -o none -s 1M --net 0 --net 1:network=lan,ip=192.0.2.5 web1",
    );
    cluster.ok("backup export -n node2 web1");
    for kind in ["instance", "node", "group", "network", "job", "backup"] {
        let fields = json(&cluster, &format!("{kind} list-fields"));
        let fields = fields.as_array().unwrap();
        assert!(fields.iter().all(|field| field["description"].is_string()), "{kind}");
        let names: Vec<&str> = fields.iter().map(|field| field["name"].as_str().unwrap()).collect();
        let rows = json(&cluster, &format!("{kind} list -o {}", names.join(",")));
        assert_eq!(rows[0].as_object().unwrap().len(), names.len(), "{kind}");
        let filtered = gnt(&cluster, &[kind, "list", "--no-headers", "-F", &names.join(" or ")]).exits(0);
        assert_eq!(filtered.stdout.lines().count(), rows.as_array().unwrap().len(), "{kind}");
    }
    let line = "instance list --no-headers -o nic.ips,nic.link/1,nic.vlan/1,nic.networks.names,snodes.group,disk_usage";
    assert_eq!(words(&cluster, line), "-,192.0.2.5 br0 .7 -,lan default 1M");
    for filter in
        ["disk_template == drbd", "'192.0.2.5' in nic.ips", "pnode.group == default and hv/serial_console"]
    {
        gnt(&cluster, &["instance", "list", "-F", filter]).exits(0).says(&["web1"]);
        gnt(&cluster, &["instance", "list", &format!("not ({filter})")]).exits(0).does_not_say("web1");
    }
    assert_eq!(words(&cluster, "network list --no-headers -o map"), "X....X.........X");
    assert_eq!(
        words(&cluster, "node volumes --live --no-headers -o node,size,instance"),
        "node1 1M web1 node2 1M web1"
    );
    cluster.ok("network info lan").says(&["link br0, vlan .7", "instance web1, nic/1, 192.0.2.5"]);
}

#[test]
fn lists_keep_the_order_of_names_and_convert_units() {
    let cluster = Cluster::up(1);
    for name in ["web10", "web9", "db1"] {
        cluster.ok(&format!("instance add -t diskless -n node1 -o none -B maxmem=1536 --no-start {name}"));
    }
    let names =
        |arguments: &str| words(&cluster, &format!("instance list --no-header --output name {arguments}"));
    assert_eq!([names(""), names("web10 db1"), names("web*")], ["db1 web9 web10", "web10 db1", "web9 web10"]);
    assert_eq!(words(&cluster, "job list --no-headers -o id 2 1"), "2 1");
    for (flags, expected) in
        [("", "1.5G"), ("--units=m", "1536"), ("--units=g", "1.5"), ("--separator=:", "1536")]
    {
        assert_eq!(
            words(&cluster, &format!("instance list --no-headers -o be/maxmem {flags} db1")),
            expected
        );
    }
}

#[test]
fn os_list_has_a_row_for_each_variant() {
    let cluster = Cluster::up(1);
    cluster.os(1, "debian", "exit 0");
    fs::write(cluster.os_dir(1, "debian").join("variants.list"), "stable\ntesting\n").unwrap();
    assert_eq!(words(&cluster, "os list --no-headers -o name"), "debian+stable debian+testing");
    assert_eq!(
        json(&cluster, "os list -o name,variants"),
        json!([{"name": "debian", "variants": ["stable", "testing"]}])
    );
    cluster.ok("os diagnose debian+stable").says(&["variants: stable, testing"]);
    cluster.gnt("os info debian+sid").exits(1);
}

#[test]
fn ganeti_compat_lists_the_fields_that_ganeti_has() {
    let Some(ganeti) = crate::web::ganeti() else { return };
    let script = "import glob, json, sys; sys.path[:0] = glob.glob(sys.argv[1] + '/usr/share/ganeti/3.*'); \
        from ganeti.query import ALL_FIELDS; print(json.dumps({k: list(v) for k, v in ALL_FIELDS.items()}))";
    let mut command = Command::new(python());
    command.args(["-c", script]).arg(ganeti);
    let tables: Value = serde_json::from_str(&run(command).exits(0).stdout).unwrap();
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify --ganeti-compat yes");
    for kind in ["instance", "node", "group", "network", "job", "backup"] {
        let table = tables[if kind == "backup" { "export" } else { kind }].as_array().unwrap();
        let expected = BTreeSet::from_iter(table.iter().map(|name| name.as_str().unwrap()));
        let output = cluster.ok(&format!("{kind} list-fields --no-headers")).stdout;
        let is_generated = |name: &str| ["hv/", "be/", "disk.", "nic."].iter().any(|it| name.starts_with(it));
        let names = output.lines().filter_map(|line| line.split(' ').next());
        let listed = BTreeSet::from_iter(names.filter(|name| expected.contains(name) || !is_generated(name)));
        let different = Vec::from_iter(listed.symmetric_difference(&expected));
        assert!(different.is_empty(), "{kind}: {different:?} are missing, or not in OWN in cli/src/output");
    }
}

#[test]
fn ganeti_compat_selects_default_columns_and_the_exit_code() {
    let cluster = Cluster::up(1);
    let unknown = ["instance list -o nosuch", "job list -F nosuch", "node list-fields nosuch"];
    assert_eq!(
        words(&cluster, "instance list"),
        "Instance Disk_template OS Primary_node Secondary_Nodes Status Memory"
    );
    for line in unknown {
        cluster.gnt(line).exits(2).says(&["unknown field \"nosuch\""]);
    }
    cluster.ok("node list-fields").says(&["cert_days"]);
    cluster.ok("cluster modify --ganeti-compat yes");
    cluster.ok("node list-fields").says(&["mfree"]).does_not_say("cert_days");
    cluster.ok("node list-fields --all").says(&["cert_days"]);
    assert_eq!(
        words(&cluster, "instance list -o +tags"),
        "Instance Hypervisor OS Primary_node Status Memory Tags"
    );
    assert!(
        words(&cluster, "node list").starts_with("Node DTotal DFree MTotal MNode MFree Pinst Sinst node1 ")
    );
    for line in unknown {
        cluster.gnt(line).exits(14).says(&["unknown field \"nosuch\""]);
    }
    let mut without_master = cluster.gnt_command(&["instance", "list", "-o", "nosuch"]);
    without_master.env("MUSTER_SOCKET", cluster.dir().join("absent"));
    run(without_master).exits(2);
}
