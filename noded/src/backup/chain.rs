//! Reads one disk of a generation through its ancestors, and checks every chunk before it is used.
//!
//! Images and checksums name their parents separately, because pruning cannot replace both in one step.

use std::collections::BTreeMap;

use muster_core::{model::backup::GENERATIONS_MAX, names::GenerationName};

use super::{
    CHUNK, CHUNK_LEN, Result, Sink,
    directory::Directory,
    error::{check_cancel, damaged},
    layer::{Layer, WINDOW, data_of, windows},
    sums::{CHECKSUM_BYTES, Checksum, END, OF_ZEROS, SumsReader, checksum},
};
use crate::{
    cancel::Cancel,
    disk_data::image::bytes_u64,
    storage::MIB,
    system::page_cache::{self, CACHED_BYTES_MAX},
};

/// Leaves room for generations whose pruning is overdue, and ends a cycle.
const DEPTH_MAX: usize = 2 * GENERATIONS_MAX;

/// A chunk that is not all zeros.
#[derive(Debug, Default)]
pub(super) struct Stored {
    /// The position of its layer in the chain.
    pub(super) depth: usize,
    pub(super) offset: u64,
    pub(super) sum: Checksum,
}

/// The open files of a disk, each list from the oldest.
#[derive(Debug)]
pub(super) struct Chain {
    layers: Vec<Layer>,
    sums: Vec<SumsReader>,
    size: u64,
}

fn ancestry<T>(
    directory: &Directory,
    name: &GenerationName,
    open: impl Fn(&GenerationName) -> Result<T>,
    parent: fn(&T) -> Option<&GenerationName>,
) -> Result<Vec<T>> {
    let mut all = vec![open(name)?];
    while let Some(next) = parent(&all[0]) {
        if all.len() == DEPTH_MAX {
            return Err(damaged(
                &directory.path,
                format!("the chain of {name} has a cycle, or more than {DEPTH_MAX} links"),
            ));
        }
        all.insert(0, open(next)?);
    }
    Ok(all)
}

impl Chain {
    /// Opens all files. Pruning does not disturb the reading after that: it writes only chunks that a later layer covers.
    pub(super) fn open(
        directory: &Directory,
        name: &GenerationName,
        index: usize,
        size_mib: u64,
    ) -> Result<Self> {
        let (_lock, size) = (directory.lock_shared()?, size_mib.saturating_mul(MIB));
        let layers =
            ancestry(directory, name, |name| Layer::open(directory, name, index), |it| it.parent.as_ref())?;
        let sums = ancestry(
            directory,
            name,
            |name| SumsReader::open(directory, name, index),
            |it| it.parent.as_ref(),
        )?;
        let top = &layers[layers.len() - 1];
        if top.size != size {
            return Err(damaged(
                &top.path,
                format!("its disk has {} bytes instead of {size_mib} MiB", top.size),
            ));
        }
        match layers.windows(2).find(|pair| pair[0].size > pair[1].size) {
            Some(pair) => Err(damaged(&pair[0].path, "its disk is larger than in the next generation")),
            None => Ok(Chain { layers, sums, size }),
        }
    }

    /// Locates the data of the next window, by chunk.
    pub(super) fn window(&mut self, window: u64) -> Result<BTreeMap<u64, Stored>> {
        let (mut sums, mut places, end) =
            (BTreeMap::new(), BTreeMap::new(), (self.size / CHUNK).min((window + 1) * WINDOW));
        for reader in &mut self.sums {
            while let Some((chunk, sum)) = reader.next_before(end)? {
                sums.insert(chunk, sum);
            }
            if end == self.size / CHUNK && reader.next_before(END)?.is_some() {
                return Err(damaged(&reader.path, "it has a chunk beyond the end of the disk"));
            }
        }
        for (depth, layer) in self.layers.iter().enumerate() {
            places.extend(
                layer
                    .entries(window)?
                    .into_iter()
                    .map(|(chunk, entry)| (chunk, data_of(entry).map(|at| (depth, at)))),
            );
        }
        let (lengths, mut stored) =
            (self.layers.iter().map(Layer::length).collect::<Result<Vec<_>>>()?, BTreeMap::new());
        for (chunk, (depth, offset)) in places.into_iter().filter_map(|(chunk, place)| Some((chunk, place?)))
        {
            if offset + CHUNK > lengths[depth] {
                return Err(damaged(&self.layers[depth].path, "it is truncated"));
            }
            stored.insert(chunk, Stored { depth, offset, sum: sums.remove(&chunk).unwrap_or(OF_ZEROS) });
        }
        match sums.iter().find(|(_, sum)| **sum != OF_ZEROS).zip(self.layers.last()) {
            Some(((chunk, _), top)) => Err(damaged(
                &top.path,
                format!("its chain lacks the data at offset {} of the disk", chunk * CHUNK),
            )),
            None => Ok(stored),
        }
    }

    /// Passes on the checksums as a table with one entry for each chunk. It checks everything but the data.
    pub(super) fn checksums(mut self, sink: Sink<'_>) -> Result<()> {
        for window in 0..windows(self.size) {
            sink(window * WINDOW * CHECKSUM_BYTES, &[])?;
            self.window(window)?
                .iter()
                .try_for_each(|(chunk, stored)| sink(chunk * CHECKSUM_BYTES, &stored.sum))?;
        }
        Ok(())
    }

    /// Counts the bytes of the disk's data.
    pub(super) fn data_bytes(mut self, cancel: &Cancel) -> Result<u64> {
        (0..windows(self.size))
            .map(|window| {
                check_cancel(cancel).and_then(|()| Ok(bytes_u64(self.window(window)?.len()) * CHUNK))
            })
            .sum()
    }

    /// Whether the disk has only zeros.
    pub(super) fn has_only_zeros(mut self, cancel: &Cancel) -> Result<bool> {
        for window in 0..windows(self.size) {
            check_cancel(cancel)?;
            if !self.window(window)?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns a text that changes with the disk's content, which the lists of checksums define.
    pub(super) fn stamp(&self) -> Option<String> {
        self.sums.iter().map(SumsReader::stamp).collect()
    }

    /// Passes on the disk's data from an offset on, without the chunks that it shares with a `verified` disk of the same size.
    pub(super) fn read(mut self, from: u64, mut verified: Option<Chain>, sink: Sink<'_>) -> Result<()> {
        let (mut data, mut read) = (vec![0; CHUNK_LEN], 0_u64);
        for window in 0..windows(self.size) {
            sink(window * WINDOW * CHUNK, &[])?;
            let known = verified.as_mut().map(|it| it.window(window)).transpose()?.unwrap_or_default();
            for (chunk, Stored { depth, offset, sum }) in self.window(window)?.split_off(&(from / CHUNK)) {
                let (layer, other) = (&self.layers[depth], verified.as_ref().zip(known.get(&chunk)));
                if other.is_some_and(|(chain, it)| {
                    (it.offset, it.sum, &chain.layers[it.depth].path) == (offset, sum, &layer.path)
                }) {
                    continue;
                }
                self.read_chunk(chunk, &Stored { depth, offset, sum }, &mut data)?;
                sink(chunk * CHUNK, &data)?;
                read += CHUNK;
                if read.is_multiple_of(CACHED_BYTES_MAX) {
                    self.evict();
                }
            }
        }
        self.evict();
        Ok(())
    }

    pub(super) fn read_chunk(&self, chunk: u64, stored: &Stored, data: &mut [u8]) -> Result<()> {
        let layer = &self.layers[stored.depth];
        layer.read(stored.offset, data)?;
        if checksum(data) != stored.sum {
            return Err(damaged(
                &layer.path,
                format!("the data at offset {} of the disk does not match its checksum", chunk * CHUNK),
            ));
        }
        Ok(())
    }

    /// Frees the files and buffers that [`Chain::read_chunk`] does not need.
    pub(super) fn close_checksums(&mut self) {
        self.sums.clear();
    }

    pub(super) fn evict(&self) {
        self.layers.iter().for_each(|layer| page_cache::evict_all(&layer.file));
    }
}
