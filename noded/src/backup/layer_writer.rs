//! Writes chunks to a [`Layer`].
//!
//! Clusters are only appended, so each has the refcount 1 and the refcounts follow from the file's length. An interruption
//! leaves the chunks that were being written undefined, and all others intact. Tables are sparse, so a lone chunk costs one
//! block of the file system more, and not a cluster.

use std::{fs::File, os::unix::fs::FileExt, path::PathBuf};

use muster_core::names::GenerationName;
use muster_host::failed;
use rustix::fs::{FallocateFlags, fallocate};

use super::{
    CHUNK, CHUNK_LEN, Result,
    directory::IMAGE,
    error::damaged,
    layer::{
        COPIED, L1_TABLE, Layer, OFFSET, REFCOUNT_BLOCK, REFCOUNT_TABLE, WINDOW, ZEROS, header, windows,
    },
};
use crate::{
    storage::Space,
    system::page_cache::{self, WriteBehind},
};

/// The number of clusters that a refcount block counts. Each block has the same position among its clusters.
const COUNTED: u64 = CHUNK * 8;
const CLUSTERS_PER_CHECK: u64 = 16;

#[derive(Debug)]
pub(super) struct LayerWriter {
    layer: Layer,
    clusters: u64,
    behind: WriteBehind,
}

/// Returns the number of clusters in the L1 table of a disk: one for each 4 TiB.
pub(super) fn l1_clusters(size: u64) -> u64 {
    windows(size).div_ceil(WINDOW)
}

impl LayerWriter {
    fn empty(layer: Layer) -> Self {
        LayerWriter { clusters: L1_TABLE + l1_clusters(layer.size), layer, behind: WriteBehind::default() }
    }

    pub(super) fn create(
        (file, path): (File, PathBuf),
        index: usize,
        size: u64,
        parent: Option<GenerationName>,
    ) -> Result<Self> {
        let mut writer = LayerWriter::empty(Layer { file, path, size, parent });
        writer.set_size(index, size).map(|()| writer)
    }

    /// Writes the header for a disk of this size, whose L1 table must fit into the same clusters.
    pub(super) fn set_size(&mut self, index: usize, size: u64) -> Result<()> {
        assert_eq!(l1_clusters(size), l1_clusters(self.layer.size), "data follows the L1 table");
        self.layer.size = size;
        self.write(0, &header(size, self.layer.parent.as_ref().map(|it| it.file(index, IMAGE)).as_deref()))?;
        self.sync()
    }

    /// Continues a layer, without the clusters that an interrupted writer has left at its end.
    pub(super) fn reopen(layer: Layer) -> Result<Self> {
        let file =
            File::options().read(true).write(true).open(&layer.path).map_err(failed("open", &layer.path))?;
        let mut writer = LayerWriter::empty(Layer { file, ..layer });
        let layer = &writer.layer;
        for window in 0..windows(layer.size) {
            let last = layer
                .entries(window)?
                .iter()
                .map(|(_, entry)| entry & OFFSET)
                .fold(layer.table(window)?, u64::max);
            writer.clusters = writer.clusters.max(last / CHUNK + 1);
        }
        // After a power cut, entries may point beyond the end, but not by more than the disk has.
        if writer.clusters * CHUNK > layer.length()? + layer.size + CHUNK {
            return Err(damaged(&layer.path, "one of its tables is invalid"));
        }
        writer.sync().map(|()| writer)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        Ok(self.layer.file.write_all_at(data, offset).map_err(failed("write", &self.layer.path))?)
    }

    /// Makes the chunks so far durable.
    pub(super) fn sync(&self) -> Result<()> {
        let Layer { file, path, .. } = &self.layer;
        file.set_len(self.clusters * CHUNK).and_then(|()| file.sync_all()).map_err(failed("write", path))?;
        page_cache::evict_all(file);
        Ok(())
    }

    /// Appends a cluster, unless that would take the last space from guests on the same file system.
    fn allocate(&mut self) -> Result<u64> {
        if self.clusters.is_multiple_of(CLUSTERS_PER_CHECK) {
            self.layer.path.parent().map_or(Ok(()), Space::check_reserve)?;
        }
        self.clusters += 1 + u64::from(self.clusters % COUNTED == REFCOUNT_BLOCK);
        Ok((self.clusters - 1) * CHUNK)
    }

    /// Sets a chunk to data, or to zeros.
    pub(super) fn put(&mut self, chunk: u64, data: Option<&[u8]>) -> Result<()> {
        let mut table = self.layer.table(chunk / WINDOW)?;
        if table == 0 {
            table = self.allocate()?;
            // A table beyond the end of the file would make the chunks around this one unreadable.
            self.sync()?;
            self.write(L1_TABLE * CHUNK + chunk / WINDOW * 8, &(table | COPIED).to_be_bytes())?;
        }
        let place = table + chunk % WINDOW * 8;
        let entry = match (data, self.layer.entry(place)? & OFFSET) {
            (Some(data), offset) => {
                let offset = if offset == 0 { self.allocate()? } else { offset };
                self.write(offset, data)?;
                self.behind.wrote(&self.layer.file, CHUNK).map_err(failed("write", &self.layer.path))?;
                offset | COPIED
            }
            (None, 0) => ZEROS,
            (None, offset) => {
                let _only_frees_space = fallocate(
                    &self.layer.file,
                    FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                    offset,
                    CHUNK,
                );
                offset | COPIED | ZEROS
            }
        };
        self.write(place, &entry.to_be_bytes())
    }

    /// Writes the refcounts, and makes the file durable.
    pub(super) fn finish(mut self) -> Result<()> {
        let used = self.clusters;
        for block in 0..used.div_ceil(COUNTED) {
            let (first, count) = (block * COUNTED, (used - block * COUNTED).min(COUNTED));
            let mut bits = vec![0xff; usize::try_from(count / 8).unwrap_or(CHUNK_LEN)];
            bits.extend((count % 8 > 0).then(|| (1_u8 << (count % 8)) - 1));
            bits[0] |= 1 << REFCOUNT_BLOCK;
            self.write((first + REFCOUNT_BLOCK) * CHUNK, &bits)?;
            self.write(
                REFCOUNT_TABLE * CHUNK + block * 8,
                &((first + REFCOUNT_BLOCK) * CHUNK).to_be_bytes(),
            )?;
            self.clusters = self.clusters.max(first + REFCOUNT_BLOCK + 1);
        }
        self.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::directory::Directory;

    #[test]
    fn qemu_accepts_an_image_that_ends_around_its_second_refcount_block() {
        let (temporary, name) = (tempfile::tempdir().unwrap(), GenerationName::parse("t-1").unwrap());
        let directory = Directory::own(temporary.path()).unwrap();
        let mut writer =
            LayerWriter::create(directory.create(&name.file(0, IMAGE)).unwrap(), 0, 33 << 30, None).unwrap();
        let mut chunks = 0..;
        // Without data the clusters stay holes.
        for end in [COUNTED, COUNTED + 1, COUNTED + 9] {
            while writer.clusters < end {
                writer.put(chunks.next().unwrap(), Some(&[])).unwrap();
            }
            writer.finish().unwrap();
            let layer = Layer::open(&directory, &name, 0).unwrap();
            crate::backup::tests::qemu_img(&["check", layer.path.to_str().unwrap()]);
            writer = LayerWriter::reopen(layer).unwrap();
        }
    }
}
