//! Examples with security groups.

use super::{label, uuid, with_instance};
use crate::{
    firewall::{GroupNames, SecurityGroup},
    model::Cluster,
};

/// Adds the groups `web`, which web1 and mail1 have, and `ssh`, which nothing uses.
pub fn with_firewall(mut cluster: Cluster) -> Cluster {
    cluster.defaults.nic = super::overrides("mode=bridged,link=br0");
    for (number, name, rule) in
        [(620, "web", "in tcp/80,443 from any"), (621, "ssh", "in tcp/22 from group:web")]
    {
        let rules = [rule, "out any to any"].map(label).into();
        cluster
            .security_groups
            .insert(label(name), SecurityGroup { uuid: uuid(number), name: label(name), rules, serial: 1 });
    }
    for name in ["web1", "mail1"] {
        cluster = with_instance(cluster, name, |instance| {
            instance.nics[0].params =
                instance.nics[0].params.with_groups(&GroupNames::from_iter([label("web")]));
        });
    }
    cluster
}
