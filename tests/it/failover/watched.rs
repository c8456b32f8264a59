//! Who follows a job sees its end, whichever master brings it there.

use super::{
    gate::Gate,
    group::{Group, NODES},
};
use crate::harness::ask;

mod labs {
    use super::*;

    #[test]
    fn a_job_that_is_watched_is_followed_through_changes_of_master() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        group.gnt("instance add -t diskless -n node3 -m 64M -o none --no-start web1").exits(0);
        let gate = Gate::before(&group, 3, "instance-modify-pre.d");
        // One command follows the job that it submitted, the other one a job by its number.
        let modify = group.begin("instance modify -m 96M web1");
        gate.wait_until_reached();
        let first = group.master(&all);
        let job = ask::jobs(&group.sockets()[0]).iter().map(|job| job.id).max().unwrap();
        let watch = group.begin(&format!("job watch {job}"));
        group.daemon("kill", first);
        let second = group.master(&group.others(&[first]));
        group.daemon("start", first);
        group.master(&all);
        group.daemon("pause", second);
        let third = group.master(&group.others(&[second]));
        gate.open();
        modify.finish().exits(0);
        watch.finish().exits(0);
        group.daemon("resume", second);
        assert_eq!(group.master(&all), third);
        group.gnt("instance list --no-headers -o memory").exits(0).says(&["96M"]);
    }
}
