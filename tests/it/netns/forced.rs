//! Somebody takes the other hosts for lost, and has a candidate continue alone that was merely cut off: there are two masters, but
//! each node obeys one of them. When the hosts reach each other again, the older master gives way.

use std::time::Instant;

use super::{
    hosts::{Hosts, others, soon, took},
    witness::{guests, runs},
};
use crate::harness::{ask, tools::not_run};

/// Hosts 4 and 5 are no candidates.
const HOSTS: u32 = 5;

mod labs {
    use super::*;

    #[test]
    fn a_candidate_that_was_cut_off_and_continued_alone_is_the_only_master_afterwards() {
        let Some(hosts) = Hosts::up(HOSTS) else {
            return not_run("a forced recovery: this needs root, `ip`, network namespaces and bridges");
        };
        let old = hosts.master(&others(&[]));
        let rest = others(&[old]);
        let [lone, third] = rest[..] else { unreachable!("there are three") };
        hosts.network.unplug(lone);
        // The others do not notice.
        hosts.gnt(&[old, third], "instance start --reason before web5").exits(0);
        let missing = [format!("node{old}"), format!("node{third}")];
        let missing = missing.each_ref().map(String::as_str);
        let since = Instant::now();
        hosts.gnt(&[lone], "cluster master-failover -f").exits(1).says(&missing).says(&["two masters"]);
        took("refused", since);
        let since = Instant::now();
        hosts.gnt(&[lone], "cluster master-failover --no-voting -f").exits(0).says(&missing);
        took("continued alone", since);
        assert_eq!(hosts.master(&[lone]), lone);
        assert_eq!(hosts.master(&[old, third]), old);

        // Both reach hosts 4 and 5, and not each other. These obey the newer master.
        hosts.network.cut(&[lone], &[old, third]);
        hosts.network.plug(lone);
        let change = "instance modify -m 72M --reason newer web4";
        soon("host 4 obeys the newer master", || hosts.gnt(&[lone], change).status.success().then_some(()));
        hosts.begin(&[old], "instance start --reason older web4").fails();
        assert_eq!(runs(&hosts.cluster, "older").iter().filter(|run| run.host == 4).count(), 0);
        assert_eq!(guests(&hosts.cluster, 4), Vec::<String>::new());

        let since = Instant::now();
        hosts.network.heal(&[lone], &[old, third]);
        for host in [old, third] {
            let waits = || {
                let told = hosts.gnt(&[host], "cluster getmaster").stderr;
                told.contains("not a master candidate").then_some(())
            };
            soon("the older group has given way", waits);
        }
        took("the older group has given way", since);
        for host in [old, third] {
            hosts.gnt(&[lone], &format!("node modify --master-candidate yes node{host}")).exits(0);
        }
        assert_eq!(hosts.master(&others(&[])), lone);
        assert_eq!(
            ask::master(&hosts.cluster.node_dir(old).join("run/master.sock")),
            Some(format!("node{lone}"))
        );
        hosts.gnt(&[old], "instance start --reason after web4").exits(0);
        assert_eq!(guests(&hosts.cluster, 4), ["web4"]);
    }
}
