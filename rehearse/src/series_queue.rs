//! Divides the scripts of a request into series, and gives up on those that keep timing out.

use std::{
    collections::{BTreeMap, VecDeque},
    path::PathBuf,
};

use muster_core::rehearse::{Answer, TIMEOUTS_MAX};

use crate::{
    failure::Failure,
    protocol::{Report, Script},
};

/// The most scripts of a series. Its reports are held in memory, with up to 128 KiB of output each.
const SERIES_SCRIPTS_MAX: usize = 100;

/// The scripts that wait for a series or are in one. Each is known by its place in the request.
#[derive(Default)]
pub(crate) struct SeriesQueue {
    scripts: Vec<Script>,
    waiting: VecDeque<usize>,
    /// The scripts of each running series, by its first one.
    running: BTreeMap<usize, Vec<usize>>,
    /// Counted over all requests.
    timeouts: BTreeMap<PathBuf, u32>,
}

impl SeriesQueue {
    /// Takes the next request. All scripts of the previous one have ended.
    pub(crate) fn fill(&mut self, scripts: Vec<Script>) {
        self.waiting = (0..scripts.len()).collect();
        self.scripts = scripts;
    }

    /// Removes and returns the waiting scripts that have timed out too often.
    pub(crate) fn take_given_up(&mut self) -> Vec<usize> {
        let mut given_up = Vec::new();
        for place in std::mem::take(&mut self.waiting) {
            let timeouts = self.timeouts.get(&self.scripts[place].path).copied().unwrap_or(0);
            if timeouts >= TIMEOUTS_MAX {
                given_up.push(place);
            } else {
                self.waiting.push_back(place);
            }
        }
        given_up
    }

    /// Forms a series from one of so many equal shares of the waiting scripts, and returns its first script.
    pub(crate) fn begin_next(&mut self, shares: usize) -> Option<usize> {
        let first = *self.waiting.front()?;
        let count = self.waiting.len().div_ceil(shares).min(SERIES_SCRIPTS_MAX);
        self.running.insert(first, self.waiting.drain(..count).collect());
        Some(first)
    }

    pub(crate) fn is_running(&self, first: usize) -> bool {
        self.running.contains_key(&first)
    }

    pub(crate) fn scripts_of(&self, first: usize) -> Vec<&Script> {
        self.running[&first].iter().map(|place| &self.scripts[*place]).collect()
    }

    /// Pairs the results of a series with its scripts. Those that it has not reached wait again.
    pub(crate) fn end(
        &mut self,
        first: usize,
        results: Vec<Result<Report, Failure>>,
    ) -> Vec<(usize, Result<Report, Failure>)> {
        let places = self.running.remove(&first).unwrap_or_default();
        for place in places.iter().skip(results.len()).rev() {
            self.waiting.push_front(*place);
        }
        let ended = Vec::from_iter(places.into_iter().zip(results));
        for (place, result) in &ended {
            if result.as_ref().is_ok_and(|report| report.run.answer == Answer::TimeLimit) {
                *self.timeouts.entry(self.scripts[*place].path.clone()).or_default() += 1;
            }
        }
        ended
    }
}
