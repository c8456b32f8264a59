//! Tests of device references, slots and the `--disk` and `--net` syntax.

use super::*;
use crate::ops::examples;

#[test]
fn changes_follow_ganetis_syntax() {
    for (typed, canonical) in [
        ("add", "-1:add"),
        ("add:link=br1", "-1:add,link=br1"),
        ("2:add,ip=pool,network=lan", "2:add,ip=pool,network=lan"),
        ("-1:add,mac=AA:00:00:00:00:01", "-1:add,mac=aa:00:00:00:00:01"),
        ("remove", "-1:remove"),
        ("uplink:remove", "uplink:remove"),
        ("0:mac=auto,name=None", "0:modify,mac=generate,name=none"),
        ("0:modify,-vlan", "0:modify,vlan=default"),
    ] {
        let change = DeviceChange::<NicSettings>::parse(typed).unwrap();
        assert_eq!(change.to_string(), canonical);
        assert_eq!(DeviceChange::parse(canonical), Ok(change));
    }
}

#[test]
fn wrong_changes_are_refused_by_name() {
    for (typed, expected) in [
        ("attach:name=x", "unsupported disk action attach"),
        ("0:detach", "unsupported disk action detach"),
        ("add:size=1G,mode=ro", "mode=ro: expected rw"),
        ("add:size=1G,spindles=1", "unsupported disk parameter spindles=1"),
        ("add:adopt=../root", "invalid volume name"),
        ("add:size=1G,metavg=ssd", "metavg=ssd"),
        ("add:size=0", "size=0: expected a size from 1M"),
        ("add:sise=1G", "did you mean size?"),
        ("add:size=1G,name=2", "name=2: expected"),
        ("data:add,size=1G", "cannot add a disk at data"),
        ("0:remove,size=1G", "takes no parameters"),
        ("0:add,remove", "cannot add and remove"),
        ("0", "no changes are given for disk 0"),
        ("size=1G", "names no disk"),
    ] {
        let error = DeviceChange::<DiskSettings>::parse(typed).unwrap_err().to_string();
        assert!(error.contains(expected), "{typed}: {error}");
    }
    let multicast = DeviceChange::<NicSettings>::parse("0:mac=01:00:00:00:00:01").unwrap_err();
    assert!(multicast.0.contains("expected a unicast MAC address"), "{multicast}");
}

#[test]
fn indexed_lists_fill_gaps_and_have_bounds() {
    let nics = parse_indexed::<NicSettings>(&["2:link=br2", "0"]).unwrap();
    assert_eq!(nics.iter().map(|nic| nic.params.get("link")).collect::<Vec<_>>(), [None, None, Some("br2")]);
    assert!(parse_indexed::<NicSettings>(&["8"]).unwrap_err().0.contains("from 0 to 7"));
    assert!(parse_indexed::<DiskSettings>(&["0:size=1", "0:size=2"]).unwrap_err().0.contains("given twice"));
}

#[test]
fn a_new_device_follows_its_peers() {
    let port = Slot::Port;
    assert_eq!(Slot::free(&[port(1), port(2)], &[]), Some(port(3)), "port 0 would make it the first disk");
    assert_eq!(Slot::free(&[Slot::Bus(5)], &[port(0)]), Some(port(1)));
    assert_eq!(Slot::free(&[port(PORTS_MAX - 1)], &[port(0)]), Some(port(1)));
}

#[test]
fn sda_and_sdb_select_by_name_and_then_by_position() {
    let mut disks = examples::cluster().instances[&examples::instance_name("web1")].disks.clone();
    let find = |text, disks: &[_]| DeviceRef::parse(text).unwrap().find(disks);
    assert_eq!((find("sda", &disks[1..]), find("sdb", &disks[1..])), (None, Some(0)));
    disks[1].name = DeviceName::parse("data");
    let id = disks[1].id.to_string();
    for text in ["1", "-1", "data", "sdb", &id] {
        assert_eq!(find(text, &disks), Some(1), "{text}");
    }
    assert_eq!(find("2", &disks), None);
}
