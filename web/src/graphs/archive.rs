//! A ring of frames for each span. A frame's position follows from its slot, so a clock that jumps overwrites
//! single frames and never clears a ring.

use std::{collections::BTreeMap, sync::Arc};

use super::frame::{COLUMNS, Frame, Key, OBJECTS_MAX, Row, Values, decode_row, encode_row, key_of};

/// The period that a graph covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub(crate) name: &'static str,
    /// The time over which one point is averaged.
    pub(crate) step_ms: u64,
    pub(super) points: u64,
}

impl Span {
    pub(crate) const HOUR: Span = Span { name: "hour", step_ms: 60_000, points: 60 };
    pub(crate) const DAY: Span = Span { name: "day", step_ms: 900_000, points: 96 };
    pub(crate) const MONTH: Span = Span { name: "month", step_ms: 6 * 3_600_000, points: 124 };
    pub(crate) const ALL: [Span; 3] = [Span::HOUR, Span::DAY, Span::MONTH];

    fn position(self, slot: u64) -> Position {
        (self, slot % self.points)
    }
}

/// A ring, and an index in it.
pub(super) type Position = (Span, u64);

/// The mean values of one object over an interval.
pub(crate) struct Sample<'a> {
    pub(crate) uuid: &'a str,
    pub(crate) values: Values,
    pub(crate) interval_ms: u64,
}

/// The weighted sum and the weight of each column.
#[derive(Default)]
struct Mean([(u64, u64); COLUMNS]);

impl Mean {
    fn add(&mut self, values: Values, interval_ms: u64) {
        for ((sum, weight), value) in self.0.iter_mut().zip(values) {
            if let Some(value) = value {
                *sum = sum.saturating_add(value.saturating_mul(interval_ms));
                *weight += interval_ms;
            }
        }
    }

    fn values(&self) -> Values {
        self.0.map(|(sum, weight)| sum.checked_div(weight))
    }

    fn row(&self, key: Key) -> Row {
        let weight_ms = self.0.iter().map(|(_, weight)| *weight).max().unwrap_or(0);
        encode_row(key, u16::try_from(weight_ms.div_ceil(1000)).unwrap_or(u16::MAX), self.values())
    }
}

/// The exact sums of the slot that is being filled.
struct OpenFrame {
    slot: u64,
    means: BTreeMap<Key, Mean>,
}

impl OpenFrame {
    /// Continues a slot from its frame, which it has after a restart.
    fn resume(slot: u64, frame: Option<&Frame>) -> Self {
        let mut means = BTreeMap::<Key, Mean>::new();
        for (key, seconds, values) in frame.iter().flat_map(|it| &it.rows).map(decode_row) {
            means.entry(key).or_default().add(values, u64::from(seconds) * 1000);
        }
        OpenFrame { slot, means }
    }
}

/// The points of one kind of object.
pub(crate) struct Archive {
    pub(super) frames: BTreeMap<Position, Arc<Frame>>,
    /// The frames that differ from their files.
    pub(super) unsaved: BTreeMap<Position, Arc<Frame>>,
    open: BTreeMap<Span, OpenFrame>,
}

impl Archive {
    pub(crate) const fn new() -> Self {
        Archive { frames: BTreeMap::new(), unsaved: BTreeMap::new(), open: BTreeMap::new() }
    }

    fn frame(&self, span: Span, slot: u64) -> Option<&Frame> {
        self.frames.get(&span.position(slot)).map(Arc::as_ref).filter(|frame| frame.slot == slot)
    }

    pub(crate) fn add(&mut self, now_ms: u64, samples: &[Sample<'_>]) {
        if samples.is_empty() {
            return;
        }
        let keys = Vec::from_iter(samples.iter().map(|sample| key_of(sample.uuid)));
        for span in Span::ALL {
            let slot = now_ms / span.step_ms;
            let open = self.open.remove(&span).filter(|open| open.slot == slot);
            let mut open = open.unwrap_or_else(|| OpenFrame::resume(slot, self.frame(span, slot)));
            for (key, sample) in keys.iter().zip(samples) {
                if open.means.len() < OBJECTS_MAX || open.means.contains_key(key) {
                    open.means.entry(*key).or_default().add(sample.values, sample.interval_ms);
                }
            }
            let frame =
                Arc::new(Frame { slot, rows: open.means.iter().map(|(key, it)| it.row(*key)).collect() });
            self.unsaved.insert(span.position(slot), frame.clone());
            self.frames.insert(span.position(slot), frame);
            self.open.insert(span, open);
        }
    }

    /// Returns an object's points in a span that ends now, oldest first.
    pub(crate) fn points(&self, now_ms: u64, uuid: &str, span: Span) -> Vec<Values> {
        let (key, newest) = (key_of(uuid), now_ms / span.step_ms);
        let point = |age| self.frame(span, newest.checked_sub(age)?)?.get(key);
        (0..span.points).rev().map(|age| point(age).unwrap_or_default()).collect()
    }
}
