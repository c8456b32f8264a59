//! A failover from a primary that a restored configuration could not be compared with.

use super::{back_up, byte, kill_qemu, mirrored, power_off, restore, write};
use crate::harness::guests::pairs;

#[test]
fn a_guest_that_ran_alone_after_the_backup_is_not_failed_over_to_its_replica() {
    let cluster = mirrored();
    let (disk, replica) = pairs(&cluster, "web1").remove(0);
    cluster.ok("instance shutdown --timeout 0 web1");
    back_up(&cluster);
    cluster.ok("instance start web1");
    cluster.ok("cluster queue drain");
    kill_qemu(&cluster, 3);
    write(&cluster, 2, 2);
    restore(&cluster, || power_off(&cluster, 2));
    cluster.ok("node modify --offline yes node2");
    let refusal = ["may be missing writes", "restored configuration", "--ignore-consistency"];
    cluster.gnt("instance failover -f --fenced web1").exits(1).says(&refusal);
    assert_eq!((byte(&disk), byte(&replica)), (2, 1));
    cluster.ok("instance failover -f --fenced --ignore-consistency web1");
}
