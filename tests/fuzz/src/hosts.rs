//! A node's report of its CPU, and the list `no_proxy`.

use muster_core::{
    cpu::{CpuModel, HostCpu, common_model},
    params::{Accel, CpuType, ParamValue},
};
use muster_host::bypasses_proxy;
use muster_proto::convert::host::{decode_cpu, encode_cpu};

const CPU: u8 = 0;
const NO_PROXY: u8 = 1;

fn example() -> HostCpu {
    let model = CpuModel { feature_count: 70, unavailable: ["hle".to_owned()].into() };
    let features = ["aes", "sse4.2"].map(str::to_owned).into();
    HostCpu { accel: Accel::Kvm, features, models: [("Haswell".to_owned(), model)].into() }
}

pub(crate) fn read(data: &[u8]) {
    match data {
        [CPU, message @ ..] => {
            let Some(cpu) = decode_cpu(message) else { return };
            assert_eq!(decode_cpu(&encode_cpu(cpu.clone())).as_ref(), Some(&cpu));
            let Some(common) = common_model(&[&cpu]) else { return };
            let common = CpuType::parse(&common).expect("it is printed as a value of cpu_type");
            assert!(cpu.lost_on(&cpu, &common, Accel::Auto).is_empty());
            assert!(
                cpu.lost_on(&example(), &common, Accel::Auto).iter().all(|it| cpu.features.contains(*it))
            );
        }
        [NO_PROXY, text @ ..] => {
            let text = String::from_utf8_lossy(text);
            let (host, list) = text.split_once('\n').unwrap_or(("example.org", &text));
            // A further entry never takes a host off the list.
            if bypasses_proxy(list, host) && list.trim() != "*" {
                assert!(bypasses_proxy(&format!("other.test,{list}"), host));
            }
        }
        _ => {}
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let lists =
        ["img.site.test\n.site.test, example.org", "127.0.0.1\n127.0.0.0/8", "[fd00::1]\nfd00::/8", "a\n*"];
    let lists = lists.map(|text| [&[NO_PROXY], text.as_bytes()].concat());
    lists.into_iter().chain([[vec![CPU], encode_cpu(example())].concat()]).collect()
}
