//! Tests of the lock table.

use super::*;

fn instance(name: &str) -> Locks {
    Locks::within_cluster().exclusive(LockName::Instance(&InstanceName::parse(name).unwrap()))
}

/// Jobs without locks need no slot.
fn request(table: &mut LockTable, job: u64, priority: i8, locks: Locks) {
    let slot = if locks.is_empty() { Slot::Free } else { Slot::Any };
    table.request(job, priority, locks, slot);
}

fn table(requests: Vec<Locks>) -> LockTable {
    let mut table = LockTable::default();
    for (index, locks) in requests.into_iter().enumerate() {
        request(&mut table, u64::try_from(index).unwrap() + 1, 0, locks);
    }
    table
}

/// Grants as long as there are slots.
fn grant(table: &mut LockTable, slots: usize) -> Vec<u64> {
    let mut granted = Vec::new();
    while let Some(job) = table.grant(|slot| *slot == Slot::Free || granted.len() < slots) {
        granted.push(job);
    }
    granted
}

#[test]
fn disjoint_names_side_by_side_equal_names_in_turn() {
    let mut table = table(vec![instance("a"), instance("b"), instance("a")]);
    assert_eq!(grant(&mut table, 9), vec![1, 2]);
    let blocked = table.waits_for(3).unwrap();
    assert_eq!((blocked.lock.as_str(), blocked.by, blocked.held), ("instance:a", 1, true));
    table.release(1);
    assert_eq!(grant(&mut table, 9), vec![3]);
    table.check().unwrap();
}

#[test]
fn who_needs_no_locks_waits_for_nobody() {
    let mut table = table(vec![Locks::cluster(), instance("a"), Locks::default()]);
    assert_eq!(grant(&mut table, 1), vec![3]);
    assert_eq!(grant(&mut table, 1), vec![1]);
    request(&mut table, 4, 19, Locks::default());
    assert_eq!(grant(&mut table, 0), vec![4], "no slot is free");
    [1, 3, 4].into_iter().for_each(|job| table.release(job));
    assert_eq!(grant(&mut table, 9), vec![2]);
}

#[test]
fn a_waiter_is_not_overtaken_until_it_stalls() {
    let mut table = table(vec![instance("a"), Locks::cluster(), instance("b")]);
    assert_eq!(grant(&mut table, 9), vec![1], "3 came after 2, which wants everything");
    table.release(1);
    assert_eq!(grant(&mut table, 9), vec![2]);
    table.release(2);
    assert_eq!(grant(&mut table, 9), vec![3]);
}

#[test]
fn a_waiter_can_give_up() {
    let mut table = table(vec![instance("a"), Locks::cluster(), instance("b"), instance("c")]);
    assert_eq!(grant(&mut table, 9), vec![1]);
    table.release(2);
    assert_eq!(grant(&mut table, 9), vec![3, 4]);
}

#[test]
fn shared_holders_share() {
    let name = NodeName::parse("n").unwrap();
    let node = |mode: LockMode| match mode {
        LockMode::Shared => Locks::within_cluster().shared(LockName::Node(&name)),
        LockMode::Exclusive => Locks::within_cluster().exclusive(LockName::Node(&name)),
    };
    let mut table = table(vec![
        node(LockMode::Shared),
        node(LockMode::Shared),
        node(LockMode::Exclusive),
        node(LockMode::Shared),
    ]);
    assert_eq!(grant(&mut table, 9), vec![1, 2]);
    table.release(1);
    assert_eq!(grant(&mut table, 9), Vec::<u64>::new());
    table.release(2);
    assert_eq!(grant(&mut table, 9), vec![3]);
    assert_eq!(table.waits_for(4).unwrap().by, 3);
}

#[test]
fn slots_bound_a_grant() {
    let mut table = table((0..5).map(|i| instance(&i.to_string())).collect());
    assert_eq!(grant(&mut table, 2), vec![1, 2]);
    assert_eq!(grant(&mut table, 2), vec![3, 4]);
    assert_eq!(table.waits_for(5), None, "it waits for a slot, not for a lock");
}

#[test]
fn who_waits_for_a_node_holds_up_nobody_else() {
    let node = Slot::Node(NodeName::parse("n").unwrap());
    let mut table = LockTable::default();
    for job in 1..=3 {
        table.request(job, 0, instance(&job.to_string()), node.clone());
    }
    table.request(4, 0, instance("4"), Slot::Any);
    assert_eq!(table.grant(|_| true), Some(1));
    assert_eq!(table.grant(|slot| *slot != node), Some(4));
    assert_eq!(table.grant(|slot| *slot != node), None);
    assert_eq!(table.waits_for_slot(2), Some(&node));
    assert_eq!((table.waits_for_slot(1), table.slots().count()), (None, 2));
    assert_eq!(table.grant(|_| true), Some(2));
}

#[test]
fn priority_goes_before_those_who_wait_and_not_before_those_who_hold() {
    let mut table = table(vec![instance("a"), instance("a"), instance("b")]);
    assert_eq!(grant(&mut table, 1), vec![1]);
    request(&mut table, 9, -10, instance("a"));
    request(&mut table, 8, 10, instance("c"));
    assert_eq!(table.waits_for(9).unwrap().by, 1);
    assert_eq!(table.waits_for(2).unwrap().by, 9);
    request(&mut table, 7, -1, instance("b"));
    assert_eq!(grant(&mut table, 1), vec![7], "a free slot goes to the first by priority");
    table.release(1);
    assert_eq!(grant(&mut table, 9), vec![9, 8]);
    assert_eq!(table.waits_for_all(2), vec![9]);
    assert_eq!(table.would_wait_for(0, &instance("a")), vec![2, 9]);
    assert_eq!(table.would_wait_for(-20, &instance("a")), vec![9]);
}

/// Against a model that decides each grant by looking at all requests that go before.
#[test]
fn random_requests_agree_with_a_plain_model() {
    let mut random: u64 = 7;
    let mut draw = |bound: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % bound
    };
    let mut table = LockTable::default();
    // In the order in which they go: who holds first, then by priority, then as they came.
    let mut model: Vec<((bool, u64, u64), Locks)> = Vec::new();
    for job in 0..3000 {
        let mut locks = if draw(20) == 0 { Locks::cluster() } else { Locks::within_cluster() };
        for _ in 0..draw(3) {
            let name = NodeName::parse(&draw(4).to_string()).unwrap();
            let name = LockName::Node(&name);
            locks = if draw(2) == 0 { locks.shared(name) } else { locks.exclusive(name) };
        }
        let priority = draw(3);
        request(&mut table, job, i8::try_from(priority).unwrap(), locks.clone());
        model.push(((true, priority, job), locks));
        model.sort_by_key(|(order, _)| *order);
        if model.len() > 12 {
            let gone = usize::try_from(draw(12)).unwrap();
            table.release(model.remove(gone).0.2);
        }
        let mut expected = Vec::new();
        let slots = usize::try_from(draw(3)).unwrap();
        for index in 0..model.len() {
            let free = model[..index].iter().all(|(_, earlier)| !model[index].1.conflicts(earlier));
            if free && model[index].0.0 && expected.len() < slots {
                expected.push(model[index].0.2);
            }
        }
        for (order, _) in model.iter_mut().filter(|(order, _)| expected.contains(&order.2)) {
            *order = (false, 0, order.2);
        }
        model.sort_by_key(|(order, _)| *order);
        assert_eq!(grant(&mut table, slots), expected);
        table.check().unwrap();
    }
}

/// Grants all that it can, with every waiter stalled. Odd jobs copy disks.
fn grant_stalled(table: &mut LockTable) -> Vec<u64> {
    Vec::from_iter(table.jobs.keys().copied()).into_iter().for_each(|job| table.mark_stalled(job));
    let next = || table.grant(|_| true).or_else(|| table.grant_overtaking(|_| true, |job| job % 2 == 1));
    std::iter::from_fn(next).collect()
}

#[test]
fn a_stalled_waiter_admits_fewer_jobs_until_its_turn() {
    let mut table = table(vec![instance("a"), Locks::cluster(), instance("b"), instance("a")]);
    assert_eq!(grant_stalled(&mut table), [1, 3]);
    table.release(1);
    request(&mut table, 5, 0, instance("c"));
    assert_eq!(grant_stalled(&mut table), [4], "another copy would prolong the wait");
    table.release(3);
    request(&mut table, 6, 0, instance("d"));
    assert!(grant_stalled(&mut table).is_empty());
    table.release(4);
    assert_eq!(grant_stalled(&mut table), [2]);
    table.release(2);
    assert_eq!(grant_stalled(&mut table), [5, 6]);
}

#[test]
fn the_users_of_a_new_node_or_export_stay_behind_its_creation() {
    let node = NodeName::parse("n").unwrap();
    let (export, addresses) = (LockName::Export("e", &node), LockName::NodeAddresses);
    let mut table = table(vec![
        instance("a").shared(addresses).shared(export),
        Locks::within_cluster().exclusive(addresses).exclusive(LockName::Node(&node)),
        instance("e").exclusive(export),
        instance("b").shared(LockName::Node(&node)),
        instance("c").shared(export),
        instance("d").shared(addresses),
    ]);
    assert_eq!(grant_stalled(&mut table), [1, 6]);
}

#[test]
fn no_job_starves_in_an_endless_stream_of_overlapping_jobs() {
    let mut random: u64 = 7;
    let mut draw = |bound: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % bound
    };
    let (mut table, mut ends) = (LockTable::default(), BTreeMap::new());
    for now in 0..5000 {
        let node = NodeName::parse(&draw(3).to_string()).unwrap();
        let locks = match draw(60) {
            0 => Locks::cluster(),
            1 | 2 => Locks::within_cluster().exclusive(LockName::Node(&node)),
            _ => instance(&draw(200).to_string()).shared(LockName::Node(&node)),
        };
        request(&mut table, now, 0, locks);
        for job in grant_stalled(&mut table) {
            ends.insert(job, now + 2 + job % 2 * draw(20));
        }
        table.check().unwrap();
        ends.iter().filter(|(_, end)| **end == now).for_each(|(job, _)| table.release(*job));
        ends.retain(|_, end| *end > now);
        assert!(table.jobs.keys().all(|job| now - job < 300), "at {now}: {:?}", table.jobs.keys());
    }
}
