//! Several teams behind `muster-web`: every route for every kind of user, sessions, and single sign-on.

mod administration;
mod backup_files;
mod firewall;
mod gitea;
pub(crate) mod http;
mod notes;
mod problems;
mod providers;
mod routes;
pub(crate) mod second_factor;
mod sessions;
mod single_sign_on;
mod tasks;
mod temporary_shutdown;

use crate::harness::cluster::{Cluster, start};

/// Adds a stored user whose password is its name, with a grant such as `--role reader`.
pub(crate) fn add_user(cluster: &Cluster, name: &str, grant: &str) {
    start(cluster.gnt_command(&["user", "add", name, "--password-stdin"]), &format!("{name}\n"))
        .finish()
        .exits(0);
    cluster.ok(&format!("grant add --user {name} {grant}"));
}

fn add_token(cluster: &Cluster, arguments: &str) -> String {
    cluster.ok(&format!("token add {arguments}")).stdout.trim().to_owned()
}

/// Starts a cluster with the projects `redteam` and `blueteam`. Each has an operator, a network and an instance, whose
/// names begin with its colour.
fn two_teams() -> Cluster {
    let cluster = Cluster::up(2);
    for (team, subnet) in [("red", "192.0.2.0/24"), ("blue", "198.51.100.0/24")] {
        for line in [
            format!("network add --network {subnet} {team}net"),
            format!("network connect -N mode=bridged,link=br0 {team}net default"),
            format!("project add {team}team --quota instances=5,memory=4G --networks {team}net"),
            format!(
                "instance add -t file -s 1M -n node1 -o none --project {team}team --network {team}net -i pool --tags {team}tag {team}vm"
            ),
        ] {
            cluster.ok(&line);
        }
        add_user(&cluster, &format!("{team}user"), &format!("--project {team}team --role operator"));
    }
    cluster
}
