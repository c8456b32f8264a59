//! Decides which of an instance's disks or NICs each entry of a described list stands for.
//!
//! An *anchor* pairs an entry with a device because they are alike. Anchors keep the order of both lists. Between two
//! anchors lies a *gap*: its entries are additions, its devices are removals, or they pair up by position.

use std::ops::Range;

use crate::devices::DISKS_MAX;

/// The evidence that an entry stands for a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    None,
    /// The device has all of the entry's values, except perhaps its name.
    Values,
    /// The previous description of the device is the same entry.
    Unedited,
    Name,
}

impl Likeness {
    /// Returns a weight that exceeds that of a full list of the weaker kind.
    fn weight(self) -> usize {
        const BASE: usize = DISKS_MAX + 1;
        match self {
            Likeness::None => 0,
            Likeness::Values => 1,
            Likeness::Unedited => BASE,
            Likeness::Name => BASE * BASE,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pair {
    entry: usize,
    device: usize,
}

/// The likeness of every entry to every device.
pub(super) struct Matcher {
    entries: usize,
    devices: usize,
    /// One row for each entry.
    weights: Vec<Vec<usize>>,
}

impl Matcher {
    pub(super) fn new(entries: usize, devices: usize, likeness: impl Fn(usize, usize) -> Likeness) -> Self {
        let row = |entry| (0..devices).map(|device| likeness(entry, device).weight()).collect();
        Matcher { entries, devices, weights: (0..entries).map(row).collect() }
    }

    /// Returns each entry's device, if it has one; `None` if the list can be read in several ways.
    pub(super) fn solve(&self) -> Option<Vec<Option<usize>>> {
        let anchors = self.anchors()?;
        if self.has_moved_device(&anchors) {
            return None;
        }
        let mut found = Vec::new();
        let mut next_device = 0;
        for anchor in anchors {
            fill_gap(&mut found, anchor.entry, next_device..anchor.device)?;
            found.push(Some(anchor.device));
            next_device = anchor.device + 1;
        }
        fill_gap(&mut found, self.entries, next_device..self.devices)?;
        Some(found)
    }

    /// Returns the heaviest set of anchors, unless there are several.
    fn anchors(&self) -> Option<Vec<Pair>> {
        let best = self.best_weight(0..self.entries, 0..self.devices);
        let total = |pairs: &[Pair]| pairs.iter().map(|pair| self.weight(*pair)).sum::<usize>();
        // Positions break a tie only if no device is lost: a second equal disk is the new one.
        if self.entries >= self.devices {
            let in_place = Vec::from_iter(self.alike_pairs().filter(|pair| pair.entry == pair.device));
            if total(&in_place) == best {
                return Some(in_place);
            }
        }
        let is_in_a_best_set = |pair: &Pair| {
            let before = self.best_weight(0..pair.entry, 0..pair.device);
            let after = self.best_weight(pair.entry + 1..self.entries, pair.device + 1..self.devices);
            before + self.weight(*pair) + after == best
        };
        let anchors = Vec::from_iter(self.alike_pairs().filter(is_in_a_best_set));
        // The union of two different sets weighs more than either.
        (total(&anchors) == best).then_some(anchors)
    }

    /// Tells whether an entry and a device are alike, but have only weaker anchors because of their order.
    fn has_moved_device(&self, anchors: &[Pair]) -> bool {
        self.alike_pairs().any(|pair| {
            let mut rivals = anchors.iter().filter(|it| it.entry == pair.entry || it.device == pair.device);
            rivals.all(|it| self.weight(*it) < self.weight(pair))
        })
    }

    fn weight(&self, pair: Pair) -> usize {
        self.weights[pair.entry][pair.device]
    }

    fn alike_pairs(&self) -> impl Iterator<Item = Pair> {
        let devices = self.devices;
        let all =
            (0..self.entries).flat_map(move |entry| (0..devices).map(move |device| Pair { entry, device }));
        all.filter(|pair| self.weight(*pair) > 0)
    }

    /// Computes the weight of the heaviest common subsequence of a part of both lists.
    fn best_weight(&self, entries: Range<usize>, devices: Range<usize>) -> usize {
        let mut row = vec![0; devices.len() + 1];
        for entry in entries {
            let above = row.clone();
            for (column, device) in devices.clone().enumerate() {
                let paired = above[column] + self.weight(Pair { entry, device });
                row[column + 1] = paired.max(above[column + 1]).max(row[column]);
            }
        }
        row[devices.len()]
    }
}

/// Assigns the entries before `entries_end`. Fails if a gap mixes changes with additions or removals.
fn fill_gap(found: &mut Vec<Option<usize>>, entries_end: usize, devices: Range<usize>) -> Option<()> {
    let entries = entries_end - found.len();
    if entries == devices.len() {
        found.extend(devices.map(Some));
    } else if entries == 0 || devices.is_empty() {
        found.resize(entries_end, None);
    } else {
        return None;
    }
    Some(())
}
