//! Tests of pool definitions and of the choice of a pool.

use uuid::Uuid;

use super::*;
use crate::{
    disk_template::DiskTemplate,
    params::{ParamError, syntax},
};

fn pool(name: &str, kind: &str, params: &str) -> Result<Pool, ParamError> {
    Pool::new(PoolName::parse(name)?, PoolKind::parse(kind)?, PoolParams::from_pairs(syntax::pairs(params)?)?)
}

fn chosen(pools: &Pools, template: &str, settings: &str) -> String {
    let mut pairs = syntax::pairs(settings).unwrap().into_iter().collect();
    let request = VolumeRequest::take(&mut pairs, |_| false).unwrap();
    assert_eq!(VolumeRequest::take(&mut request.to_pairs(), |_| false).unwrap(), request);
    let pool = pools.choose(&request, DiskTemplate::parse(template).unwrap(), Uuid::nil());
    pool.map_or_else(|error| error.message, |pool| pool.name.to_string())
}

#[test]
fn ganetis_templates_and_selectors_map_onto_pools() {
    let mut pools = Pools::default();
    assert!(chosen(&pools, "plain", "").ends_with("gnt-storage add POOL lvm vg=NAME"));
    pools.set_volume_group("xenvg").unwrap();
    pools.put(pool("fast", "lvm", "vg=ssd").unwrap()).unwrap();
    pools.put(pool("gold", "ext", "provider=san,tier=1").unwrap()).unwrap();
    pools.put(pool("iron", "ext", "provider=san,tier=2").unwrap()).unwrap();
    for (template, settings, expected) in [
        ("plain", "", "xenvg"),
        ("drbd", "", "file"),
        ("drbd", "vg=ssd", "fast"),
        ("sharedfile", "", "sharedfile"),
        ("file", "pool=fast", "fast"),
        ("ext", "provider=san", "gold"),
        ("ext", "provider=san,tier=2,pool=a,vg=b", "iron"),
        ("ext", "provider=san,tier=3", "the disk's parameters contradict those of pool gold"),
        ("plain", "pool=fast,vg=xenvg", "the disk's parameters contradict"),
        ("plain", "pool=fast,szie=1", "unknown disk parameter szie"),
        ("plain", "vg=hdd", "there is no storage pool with vg=hdd"),
    ] {
        let found = chosen(&pools, template, settings);
        assert!(found.starts_with(expected), "{template} {settings}: {found}");
    }
    let fast = PoolName::parse("fast").unwrap();
    pools.set_default(DiskTemplate::Mirror, &fast).unwrap();
    assert_eq!(chosen(&pools, "drbd", ""), "fast");
    assert!(pools.set_default(DiskTemplate::Rbd, &fast).is_err());
    pools.remove(&fast);
    assert_eq!(chosen(&pools, "drbd", ""), "file");
}

#[test]
fn a_group_that_lacks_the_default_pool_gets_its_own() {
    let mut pools = Pools::default();
    pools.put(Pool { groups: [Uuid::max()].into(), ..pool("north", "rbd", "").unwrap() }).unwrap();
    pools.put(Pool { groups: [Uuid::nil()].into(), ..pool("south", "rbd", "").unwrap() }).unwrap();
    assert_eq!(chosen(&pools, "rbd", ""), "south");
}

#[test]
fn invalid_definitions_name_the_cause_but_never_a_key() {
    let key = "AQAAAAAAAAAAABAAAAAAAAAAAAAAAAAAAAAAAA==";
    for (name, kind, params, cause) in [
        ("a/b", "lvm", "vg=x", "invalid pool name"),
        ("a", "zfs", "", "unknown kind"),
        ("a", "lvm", "", "needs the parameter vg"),
        ("a", "lvm", "vg=--force", "--force"),
        ("a", "lvm", "vg=x,thin=y", "thin"),
        ("a", "file", "dir=x", "absolute"),
        ("a", "rbd", "timeout=0", "1 to 86400"),
        ("a", "rbd", &format!("keyring={key}"), "cannot be a parameter"),
    ] {
        let error = pool(name, kind, params).unwrap_err().0;
        assert!(error.contains(cause) && !error.contains(key), "{error}");
    }
}
