//! Runs the commands with which the manual sets up a second team.

use std::process::Command;

use crate::harness::cluster::{Cluster, run};

#[test]
fn the_manual_sets_up_a_second_team_in_at_most_six_commands() {
    let block = include_str!("../../../docs/access/teams.md").split("```").nth(1).unwrap().trim();
    assert!(block.lines().count() <= 6, "{block}");
    let cluster = Cluster::up(1);
    cluster.os(1, "debian13", "exit 0");
    cluster.ok("instance add -t diskless -o none foreign");
    std::fs::write(cluster.dir().join("bob.password"), "correct horse\n").unwrap();
    let shell = |lines: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-ec", lines]).current_dir(cluster.dir()).env("MUSTER_SOCKET", cluster.socket());
        shell.env("PATH", cluster.dir().join("bin").display().to_string() + ":/bin");
        run(shell).exits(0)
    };
    shell(block);
    let listed = shell("MUSTER_TOKEN_FILE=bob.token gnt-instance list --no-headers -o name,project");
    assert_eq!(listed.stdout, "shop1 shop\n");
}
