//! Advice on running guests that are slow or exposed. A site may want any of this, so none of it is a finding.

use std::collections::BTreeSet;

use muster_core::{hypervisor::HypervisorKind, model::Cluster, params::Accel, text::counted};

use crate::leader::guests::running_guests::RunningGuests;

/// Most names in one line.
const NAMES_MAX: usize = 10;

/// Returns one line for each kind of advice that applies.
pub(super) fn guest_advice(cluster: &Cluster, running: &RunningGuests) -> Vec<String> {
    if cluster.hypervisor == HypervisorKind::Fake {
        return Vec::new();
    }
    let (mut emulating, mut reaching, mut open) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for instance in cluster.instances.values() {
        let Some(spec) = running.spec(instance) else { continue };
        if spec.machine.as_ref().is_some_and(|machine| machine.accel == Accel::Tcg) {
            emulating.insert(instance.primary.to_string());
        }
        if spec.reaches_node() {
            reaching.insert(instance.name.to_string());
        }
        if let Some(address) = running.vnc_address(instance)
            && !address.ip().to_canonical().is_loopback()
            && spec.hv.vnc_password_file.is_none()
        {
            open.insert(format!("{} ({address} on {})", instance.name, instance.primary));
        }
    }
    let advice = [
        names(&emulating).map(|nodes| {
            format!(
                "guests run without KVM, which is many times slower, on {nodes}; check the hypervisor parameter \
                 accel, and /dev/kvm there"
            )
        }),
        names(&reaching).map(|instances| {
            format!(
                "the user network lets {} reach local services on the node: {instances}; to prevent that, use a \
                 bridge or the NIC parameter restrict=true",
                counted(reaching.len(), "guest")
            )
        }),
        names(&open).map(|ports| {
            format!(
                "VNC ports are open to the network without a password: {ports}; set vnc_password_file, or unset \
                 vnc_bind_address and use gnt-instance console --vnc"
            )
        }),
    ];
    advice.into_iter().flatten().collect()
}

/// Lists the first names and counts the rest; `None` if there are none.
fn names(all: &BTreeSet<String>) -> Option<String> {
    let first = all.iter().take(NAMES_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match all.len() {
        0 => None,
        1..=NAMES_MAX => Some(first),
        count => Some(format!("{first} and {} more", count - NAMES_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{
        names::InstanceName,
        ops::examples,
        params::{NicMode, ParamValue},
        spec::{GuestSpec, Machine},
    };
    use muster_proto::{convert::encode_spec, v1};

    use super::*;

    /// Returns the advice for a harmless guest of web1 after a change.
    fn advice(vnc_address: &str, change: impl FnOnce(&mut GuestSpec)) -> Vec<String> {
        let mut cluster = examples::cluster();
        cluster.hypervisor = HypervisorKind::Qemu;
        let web = cluster.instances.get(&InstanceName::parse("web1").unwrap()).unwrap();
        let mut spec = GuestSpec::of(&cluster, web);
        (spec.nics[0].params.mode, spec.nics[0].params.restrict) = (NicMode::User, true);
        change(&mut spec);
        let guest = v1::GuestState {
            instance_uuid: web.uuid.to_string(),
            state: v1::RunState::Running.into(),
            spec: encode_spec(&spec),
            vnc_address: vnc_address.to_owned(),
            ..v1::GuestState::default()
        };
        let mut running = RunningGuests::default();
        running.add(&web.primary, v1::NodeState { guests: vec![guest], ..Default::default() }.into(), true);
        guest_advice(&cluster, &running)
    }

    #[track_caller]
    fn check(advice: &[String], part: &str) {
        assert!(matches!(advice, [line] if line.contains(part)), "{advice:?}");
    }

    #[test]
    fn emulation_and_the_user_network_are_advice() {
        let machine = |accel| {
            Some(Machine { machine_type: "pc-q35-7.2".into(), accel, cpu: "qemu64".into(), host_cpu: None })
        };
        assert_eq!(advice("", |spec| spec.machine = machine(Accel::Kvm)), [""; 0]);
        check(&advice("", |spec| spec.machine = machine(Accel::Tcg)), "slower, on node1;");
        check(&advice("", |spec| spec.nics[0].params.restrict = false), "1 guest reach local services");
    }

    #[test]
    fn only_a_public_vnc_port_without_a_password_is_named() {
        check(&advice("0.0.0.0:5900", |_| ()), "web1 (0.0.0.0:5900 on node1)");
        for local in ["127.0.0.1:5900", "[::1]:5900"] {
            assert_eq!(advice(local, |_| ()), [""; 0]);
        }
        let protect =
            |spec: &mut GuestSpec| spec.hv.vnc_password_file = ParamValue::parse("/srv/vnc").unwrap();
        assert_eq!(advice("0.0.0.0:5900", protect), [""; 0]);
    }

    #[test]
    fn long_lists_are_cut() {
        let all = ('a'..='l').map(String::from).collect();
        assert_eq!(names(&all).unwrap(), "a, b, c, d, e, f, g, h, i, j and 2 more");
    }
}
