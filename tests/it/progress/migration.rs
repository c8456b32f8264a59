//! The progress of live migrations, slowed down by `migration_bandwidth`.

use std::collections::BTreeSet;

use super::terminal::{OnTerminal, assert_plain};
use crate::harness::guests::{booted, cluster, has_status, in_sync};

mod long {
    use super::*;

    #[test]
    fn a_migration_has_a_bar_on_a_terminal_and_lines_elsewhere() {
        let cluster = cluster(2);
        cluster.ok("cluster modify -H migration_bandwidth=8");
        for name in ["web1", "web2"] {
            cluster.ok(&format!("instance add -t mirror -n node1:node2 -s 16M -m 96M -o tiny {name}"));
        }
        for name in ["web1", "web2"] {
            booted(&cluster, 1, name, 1);
            in_sync(&cluster, name);
        }

        let both = OnTerminal::start(&cluster, "xterm", "node migrate -f node1");
        let bars = both.bars(2);
        both.exits(0);
        assert!(bars.iter().all(|bar| bar.contains("pass 1, up to")), "{bars:?}");
        assert!(
            ["web1 [", "web2 ["].iter().all(|name| bars.iter().any(|bar| bar.starts_with(name))),
            "{bars:?}"
        );

        in_sync(&cluster, "web1");
        let job = cluster.submit("instance migrate -f web1");
        let watch = format!("job watch {job}");
        let terminal = OnTerminal::start(&cluster, "xterm", &watch);
        let dumb = OnTerminal::start(&cluster, "dumb", &watch);
        let json = OnTerminal::start(&cluster, "xterm", &format!("{watch} --json"));
        let mut piped = cluster.begin(&watch);
        let mut statuses = BTreeSet::new();
        while !piped.is_over() {
            statuses.insert(cluster.instance("web1").status);
        }
        assert!(!statuses.contains("ERROR_crashed"), "{statuses:?}");
        println!("{statuses:?}");
        terminal.bars(1);
        terminal.exits(0);
        assert_plain(&dumb.exits(0));
        assert_plain(&json.exits(0));
        assert_plain(&piped.finish().exits(0).says(&["B/s, pass 1, up to"]).stdout);
        has_status(&cluster, "web1", "running");
    }
}
