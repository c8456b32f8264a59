//! Parameters, device changes and policies as users type them, and the specification of a guest as a node reports it: a byte
//! that chooses between text and a specification, then that. A text goes to every parser.

use std::{collections::BTreeMap, fmt::Debug};

use muster_core::{
    devices::{DeviceChange, DeviceSettings, DiskSettings, NicSettings, parse_indexed},
    ipolicy::{InstancePolicy, PolicyChange},
    params::{
        BeParams, DiskParams, HvParams, NicParams, OsParams, Overrides, ParamChange, ParamError, ParamSet,
        Params, UpkeepParams, resolve, syntax,
    },
    spec::GuestSpec,
};
use muster_master::store::{decode, encode};
use muster_proto::{
    convert::{decode_spec, encode_spec},
    v1,
};
use prost::Message;

use crate::examples;

const TEXT: u8 = 0;
const SPEC: u8 = 1;

pub(crate) fn read(data: &[u8]) {
    match data {
        [TEXT, text @ ..] => read_text(&String::from_utf8_lossy(text)),
        [SPEC, message @ ..] => read_spec(message),
        _ => {}
    }
}

fn read_text(text: &str) {
    if let Some(pairs) = checked(syntax::pairs(text)) {
        let joined = syntax::join(pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        // A key with a comma or a backslash is no parameter's name, and is not escaped.
        if pairs.iter().all(|(key, _)| !key.contains([',', '\\']) && key.trim() == key) {
            assert_eq!(syntax::pairs(&joined), Ok(pairs));
        }
    }
    checked(syntax::hypervisor_list(text));
    table::<HvParams>(text);
    table::<BeParams>(text);
    table::<DiskParams>(text);
    table::<UpkeepParams>(text);
    table::<NicParams>(text);
    family::<OsParams>(text);
    devices::<DiskSettings>(text);
    devices::<NicSettings>(text);
    policy(text);
}

/// Checks that an error is safe to print.
fn checked<T>(result: Result<T, ParamError>) -> Option<T> {
    result.inspect_err(|error| assert!(!error.0.contains(char::is_control), "{error:?}")).ok()
}

/// Parses a change of parameters, and returns the overrides that it sets.
fn family<T: ParamSet>(text: &str) -> Option<Overrides<T>> {
    let change = checked(ParamChange::<T>::parse(text))?;
    assert_eq!(ParamChange::parse(&change.to_string()).as_ref(), Ok(&change));
    assert_eq!(decode::<ParamChange<T>>("change", &encode(&change)).expect("it was valid"), change);
    let overrides = checked(Overrides::default().changed(&change))?;
    assert_eq!(decode::<Overrides<T>>("overrides", &encode(&overrides)).expect("they were valid"), overrides);
    Some(overrides)
}

fn table<T: Params + PartialEq + Debug>(text: &str) {
    let Some(overrides) = family::<T>(text) else { return };
    let resolved: T = resolve(&[&overrides]);
    assert_eq!(T::from_map(&resolved.to_map()), Ok(resolved));
}

/// Parses the text as one `--disk` or `--net` of `modify`, and its lines as those of `add`.
fn devices<S: DeviceSettings + Debug>(text: &str) {
    if let Some(change) = checked(DeviceChange::<S>::parse(text)) {
        assert_eq!(DeviceChange::parse(&change.to_string()), Ok(change));
    }
    let list = checked(parse_indexed::<S>(&text.lines().collect::<Vec<_>>())).unwrap_or_default();
    assert!(list.len() <= S::COUNT_MAX);
    for settings in list {
        assert_eq!(S::from_pairs(settings.to_pairs()), Ok(settings));
    }
}

/// Parses each line as an option, a space and its value.
fn policy(text: &str) {
    let options = text.lines().filter_map(|line| line.split_once(' '));
    let pairs: BTreeMap<_, _> =
        options.map(|(option, value)| (option.to_owned(), value.to_owned())).collect();
    let Some(change) = checked(PolicyChange::from_pairs(pairs)) else { return };
    assert_eq!(PolicyChange::from_pairs(change.to_pairs()).as_ref(), Ok(&change));
    let Some(policy) = checked(InstancePolicy::default().changed(&change)) else { return };
    let again =
        PolicyChange::from_pairs(policy.to_pairs()).and_then(|all| InstancePolicy::default().changed(&all));
    assert_eq!(again.as_ref(), Ok(&policy));
    drop(policy.filled());
}

fn read_spec(message: &[u8]) {
    let Some(spec) = decode_spec(message) else { return };
    assert_eq!(decode_spec(&encode_spec(&spec)), Some(spec.public()));
    assert_eq!(GuestSpec::try_from(v1::Guest::from(spec.clone())).expect("it was read before"), spec);
    // A migration stores it with the job.
    assert_eq!(decode::<GuestSpec>("guest", &encode(&spec)).expect("it was read before"), spec);
    assert_eq!(spec.pending(&spec).iter().find(|change| change.running != "absent"), None);
}

/// Returns a list for each row of a table, which sets its default.
fn defaults<T: Params>() -> impl Iterator<Item = String> {
    T::TABLE.iter().chain(T::OTHERS).map(|def| syntax::join([(def.name, def.default)].into_iter()))
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "memory=1.5G,no_auto_balance,-vcpus,always_failover",
        r"kvm:cpu_type=Skylake-Server\,+pcid\,-hle,machine_version=pc-q35-7.2",
        r"kernel_path=/boot/vmlinuz,no_initrd_path,kernel_args=ro a=\\b\,c",
        "mode=bridged,link=br0,vlan=.100:10:20",
        "spoof_filter,allowed_addresses=192.0.2.8/29+2001:db8::7+00:00:5e:00:01:07",
        "add:size=10G,name=data",
        "-1:add,mac=aa:00:00:12:34:56,ip=pool,network=lan",
        "60b2046e-985c-46f1-95de-2187d2f7211e:modify,name=none,ip=::ffff:192.0.2.1",
        "data:remove",
        "0:size=1G\n2:size=512M,name=swap",
        "0\n1:mode=routed,ip=2001:db8::1",
        "ipolicy-bounds-specs min:cpu-count=1,disk-size=1G/max:cpu-count=8,disk-size=1T//min:cpu-count=9/max:cpu-count=16",
        "ipolicy-std-specs memory-size=1G\nipolicy-disk-templates drbd,file\nipolicy-vcpu-ratio 4.5",
        "specs-mem-size min=128,max=32G,std=1G\nipolicy-spindle-ratio default",
        "\u{1b}[2J=\u{7},\u{9b}",
    ];
    let rows = defaults::<HvParams>().chain(defaults::<BeParams>());
    let rows =
        rows.chain(defaults::<DiskParams>()).chain(defaults::<NicParams>()).chain(defaults::<UpkeepParams>());
    let texts =
        texts.map(str::to_owned).into_iter().chain(rows).map(|text| [&[TEXT], text.as_bytes()].concat());
    let specs = examples().flat_map(|(_, (cluster, ..))| {
        cluster.instances.values().map(|instance| v1::Guest::from(GuestSpec::of(cluster, instance)))
    });
    let specs: std::collections::BTreeSet<_> =
        specs.map(|spec| [vec![SPEC], spec.encode_to_vec()].concat()).collect();
    texts.chain(specs).collect()
}
