//! Slots for connections that have not presented an accepted certificate. A new connection always gets one: when all are
//! taken, the source with the most slots loses one.
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
    sync::{Arc, Mutex},
};

use muster_host::lock;
use tokio_util::sync::CancellationToken;

/// A member of the cluster keeps so many places, however many others want one.
const MEMBER_PLACES: usize = 16;

/// A fixed pool of slots. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct Slots {
    max: usize,
    table: Arc<Mutex<Table>>,
}

#[derive(Debug, Default)]
struct Table {
    next: u64,
    taken: BTreeMap<u64, Taken>,
}

#[derive(Debug)]
struct Taken {
    source: Source,
    /// Nothing has come by the connection yet.
    is_silent: bool,
    closing: CancellationToken,
}

/// The origin by which connections are counted together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    network: IpAddr,
    is_member: bool,
}

impl Source {
    /// An IPv6 host can have a whole /64 network to itself, so that counts as one.
    pub(super) fn new(address: IpAddr, is_member: bool) -> Self {
        let network = match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into(),
            address @ IpAddr::V4(_) => address,
        };
        Self { network, is_member }
    }
}

impl Slots {
    pub(super) fn new(max: usize) -> Self {
        Self { max, table: Arc::default() }
    }

    /// A place for a connection, which is to end when `closing` is cancelled: somebody else has its place then.
    pub(super) fn take(&self, source: Source, closing: CancellationToken) -> Slot {
        let mut table = lock(&self.table);
        let number = table.next;
        table.next += 1;
        table.taken.insert(number, Taken { source, is_silent: true, closing });
        if table.taken.len() > self.max {
            table.free_one(number);
        }
        Slot { places: self.clone(), number }
    }
}

impl Table {
    /// Takes a place for a newcomer from the source that has the most: the oldest that is silent or, without one, the oldest.
    fn free_one(&mut self, newcomer: u64) {
        let mut counts: BTreeMap<Source, usize> = BTreeMap::new();
        for taken in self.taken.values() {
            *counts.entry(taken.source).or_default() += 1;
        }
        let others = self.taken.iter().filter(|(number, _)| **number != newcomer);
        let first = others.max_by_key(|(number, taken)| {
            let count = counts[&taken.source];
            let is_kept = taken.source.is_member && count <= MEMBER_PLACES;
            (!is_kept, count, taken.is_silent, Reverse(**number))
        });
        let first = first.map(|(number, _)| *number);
        if let Some(taken) = first.and_then(|number| self.taken.remove(&number)) {
            taken.closing.cancel();
        }
    }
}

/// An occupied slot, released when it is dropped.
#[derive(Debug)]
pub(super) struct Slot {
    places: Slots,
    number: u64,
}

impl Slot {
    /// Something came by the connection.
    pub(super) fn speaks(&self) {
        if let Some(taken) = lock(&self.places.table).taken.get_mut(&self.number) {
            taken.is_silent = false;
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.places.table).taken.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A connection, and whether it has its place yet.
    struct Guest(Slot, CancellationToken);

    fn enter(places: &Slots, address: &str, is_member: bool) -> Guest {
        let closing = CancellationToken::new();
        let source = Source::new(address.parse().unwrap(), is_member);
        Guest(places.take(source, closing.clone()), closing)
    }

    fn staying(guests: &[Guest]) -> Vec<bool> {
        guests.iter().map(|Guest(_, closing)| !closing.is_cancelled()).collect()
    }

    #[test]
    fn who_has_the_most_gives_way_with_the_oldest_silent_one() {
        let places = Slots::new(4);
        let mut guests: Vec<Guest> = ["192.0.2.1", "192.0.2.9", "192.0.2.9", "192.0.2.9"]
            .map(|from| enter(&places, from, false))
            .into();
        guests[1].0.speaks();
        guests.push(enter(&places, "192.0.2.2", false));
        assert_eq!(staying(&guests), [true, true, false, true, true]);
        guests.push(enter(&places, "192.0.2.9", false));
        assert_eq!(staying(&guests), [true, true, false, false, true, true]);
        // What is given back needs no other to give way.
        guests.remove(0);
        guests.push(enter(&places, "192.0.2.3", false));
        assert_eq!(staying(&guests), [true, false, false, true, true, true]);
    }

    #[test]
    fn a_network_of_one_ipv6_host_counts_as_one() {
        let places = Slots::new(3);
        let from = ["2001:db8::1", "2001:db8:0:1::1", "2001:db8:0:1::2", "192.0.2.1"];
        let guests = from.map(|from| enter(&places, from, false));
        assert_eq!(staying(&guests), [true, false, true, true]);
        let mapped = Source::new("::ffff:192.0.2.1".parse().unwrap(), false);
        assert_eq!(mapped, Source::new("192.0.2.1".parse().unwrap(), false));
    }

    #[test]
    fn members_keep_some_places_and_take_no_more_than_others() {
        let places = Slots::new(MEMBER_PLACES + 2);
        let members: Vec<Guest> = (0..MEMBER_PLACES).map(|_| enter(&places, "192.0.2.1", true)).collect();
        let strangers: Vec<Guest> =
            (2..12).map(|host| enter(&places, &format!("192.0.2.{host}"), false)).collect();
        assert!(staying(&members).iter().all(|stays| *stays));
        assert_eq!(staying(&strangers).iter().filter(|stays| **stays).count(), 2);
        // One that takes more than it keeps is the first to lose some.
        let more: Vec<Guest> = (0..10).map(|_| enter(&places, "192.0.2.1", true)).collect();
        assert_eq!(staying(&strangers[9..]), [true]);
        assert_eq!(staying(&more[9..]), [true]);
    }
}
