//! Finds the blocks in which a disk differs from its replica, without sending their data.
//!
//! The replica's node listens for one authenticated connection. For each byte that the primary sends, it answers with the
//! SHA-256 digests of the next [`BATCH_BYTES`]. Both nodes read their files at the same time, and neither its holes. Where
//! the replica has only zeros, as a new one does, the primary hashes nothing and names the data of its disk.
//!
//! The primary's byte is [`REQUEST`]. The answers start with [`GREETING`]. Each batch is then the byte 0 if it is all zeros,
//! and otherwise the byte 1 and one digest for each 64 KiB.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_host::{Throttle, lock};
use muster_proto::transport::{DataChannel, DataPeer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::spawn_blocking,
    time::{sleep, timeout},
};

use crate::{
    disk_data::{
        image::{CAPTURE_GRANULARITY, bytes_u64, is_zero},
        sha256::Sha256,
        sparse::{SparseFile, push_merged},
    },
    system::page_cache,
};

const BLOCK_BYTES: usize = 1 << 20;
const BATCH_BYTES: u64 = 64 << 20;
const DIGEST_BYTES: usize = 32;
/// The unit of a digest, which is the least that a resync sends.
const CHUNK_BYTES: usize = 64 << 10;
const REQUEST: u8 = 1;
const GREETING: &[u8; 32] = b"muster: one digest for each 64K\n";
/// The batches that are requested at once while both sides have holes.
const EMPTY_BATCHES: u64 = 16;
/// How long the port stays open for a primary, which may have no need for it.
const OFFER_LIMIT: Duration = Duration::from_secs(120);
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// How long either side may take for a batch.
const BATCH_LIMIT: Duration = Duration::from_secs(120);

/// A volume that is read batch by batch.
pub(crate) struct Hasher {
    file: Arc<Mutex<SparseFile>>,
    rest: Range<u64>,
    /// The end of the hole after the last batch that was read.
    hole_end: u64,
}

impl Hasher {
    pub(crate) fn new(file: SparseFile, bytes: u64) -> Self {
        Hasher { file: Arc::new(Mutex::new(file)), rest: 0..bytes, hole_end: 0 }
    }

    /// Returns the next batch, and whether it is known to be a hole.
    fn advance(&mut self) -> (Range<u64>, bool) {
        let batch = self.rest.start..self.rest.end.min(self.rest.start + BATCH_BYTES);
        self.rest.start = batch.end;
        let is_hole = batch.end <= self.hole_end;
        (batch, is_hole)
    }

    async fn read<T: Send + 'static>(
        &mut self,
        batch: Range<u64>,
        work: impl FnOnce(&mut SparseFile, Range<u64>) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = Arc::clone(&self.file);
        let read = spawn_blocking(move || {
            let mut file = lock(&file);
            // QEMU writes past the page cache, which must not answer these reads.
            page_cache::evict(file.file(), batch.clone());
            Ok::<_, io::Error>((work(&mut file, batch.clone())?, file.next_data(batch.end)?.start))
        });
        let (result, hole_end) = read.await??;
        self.hole_end = hole_end;
        Ok(result)
    }
}

fn blocks(batch: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let starts = batch.clone().step_by(BLOCK_BYTES);
    starts.clone().zip(starts.skip(1).chain([batch.end])).map(|(start, end)| start..end)
}

/// Returns the digests of a range that is all zeros.
fn zeros(range: Range<u64>) -> Vec<u8> {
    vec![0; usize::try_from(range.end - range.start).unwrap_or(0).div_ceil(CHUNK_BYTES) * DIGEST_BYTES]
}

/// Hashes each chunk of a block. The digest of zeros is all zeros, so holes need not be read.
fn digest(file: &mut SparseFile, block: Range<u64>, buffer: &mut [u8]) -> io::Result<Vec<u8>> {
    if file.data_in(block.clone(), 1)?.is_none() {
        return Ok(zeros(block));
    }
    let data = &mut buffer[..usize::try_from(block.end - block.start).unwrap_or(BLOCK_BYTES)];
    file.read_at(block.start, data)?;
    let hash = |data: &[u8]| if is_zero(data) { [0; DIGEST_BYTES] } else { Sha256::digest(data) };
    Ok(data.chunks(CHUNK_BYTES).flat_map(hash).collect())
}

fn digests(file: &mut SparseFile, batch: Range<u64>) -> io::Result<Vec<u8>> {
    let (mut digests, mut buffer) = (Vec::new(), vec![0; BLOCK_BYTES]);
    for block in blocks(batch) {
        digests.extend(digest(file, block, &mut buffer)?);
    }
    Ok(digests)
}

/// Offers a replica's checksums to a peer in the background, and returns the port.
pub(crate) async fn offer(replica: Hasher, listen: IpAddr, peer: DataPeer) -> io::Result<u16> {
    let listener = TcpListener::bind((listen, 0)).await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        if let Ok(Ok(channel)) = timeout(OFFER_LIMIT, accept(listener, &peer)).await
            && let Err(error) = answer(channel, replica).await
        {
            tracing::warn!(%error, "could not send all checksums of a replica");
        }
    });
    Ok(port)
}

async fn accept(listener: TcpListener, peer: &DataPeer) -> io::Result<DataChannel> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        if let Ok(Ok(channel)) = timeout(HANDSHAKE_LIMIT, peer.accept(stream)).await {
            return Ok(channel);
        }
    }
}

async fn answer(mut channel: DataChannel, mut replica: Hasher) -> io::Result<()> {
    while !replica.rest.is_empty() {
        let batch = async {
            channel.read_u8().await?;
            if replica.rest.start == 0 {
                channel.write_all(GREETING).await?;
            }
            let digests = match replica.advance() {
                (batch, true) => zeros(batch),
                (batch, false) => replica.read(batch, digests).await?,
            };
            let has_data = !is_zero(&digests);
            channel.write_u8(has_data.into()).await?;
            if has_data {
                channel.write_all(&digests).await?;
            }
            channel.flush().await
        };
        timeout(BATCH_LIMIT, batch).await??;
    }
    Ok(())
}

/// The primary's side of a comparison.
pub(crate) struct Comparison {
    disk: Hasher,
    channel: DataChannel,
    /// The end of the batches that were requested.
    requested: u64,
    throttle: Throttle,
}

impl Comparison {
    /// Connects to the replica's node. Each side then reads at most `bandwidth` MiB/s, or any amount for 0.
    pub(crate) async fn connect(
        disk: Hasher,
        at: SocketAddr,
        peer: &DataPeer,
        bandwidth: u32,
    ) -> io::Result<Self> {
        let connect = async {
            let stream = TcpStream::connect(at).await?;
            stream.set_nodelay(true)?;
            peer.connect(stream).await.map_err(io::Error::other)
        };
        let channel = timeout(HANDSHAKE_LIMIT, connect).await??;
        Ok(Comparison { disk, channel, requested: 0, throttle: Throttle::new(bandwidth) })
    }

    /// Requests the batches up to an offset. The replica's node would reset a connection that asks for more than it has.
    async fn request(&mut self, end: u64) -> io::Result<()> {
        let count = end.min(self.disk.rest.end).saturating_sub(self.requested).div_ceil(BATCH_BYTES);
        self.requested += count * BATCH_BYTES;
        self.channel.write_all(&vec![REQUEST; usize::try_from(count).unwrap_or(0)]).await?;
        self.channel.flush().await
    }

    /// Receives the digests of a batch, and returns `None` if it is all zeros.
    async fn receive(&mut self, batch: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        if batch.start == 0 {
            let mut greeting = [0; GREETING.len()];
            self.channel.read_exact(&mut greeting).await?;
            if greeting != *GREETING {
                return Err(io::Error::other("the replica's node sends checksums in an unknown format"));
            }
        }
        if self.channel.read_u8().await? == 0 {
            return Ok(None);
        }
        let mut digests = zeros(batch);
        self.channel.read_exact(&mut digests).await?;
        Ok(Some(digests).filter(|digests| !is_zero(digests)))
    }

    /// Compares the next batch. Returns its end, and the ranges in it that differ.
    pub(crate) async fn next(&mut self) -> io::Result<(u64, Vec<Range<u64>>)> {
        let (batch, is_hole) = self.disk.advance();
        let compare = async {
            self.request(batch.end).await?;
            let other = self.receive(batch.clone()).await?;
            let is_empty = is_hole && other.is_none();
            if self.requested <= batch.end {
                self.request(batch.end + BATCH_BYTES * if is_empty { EMPTY_BATCHES } else { 1 }).await?;
            }
            if is_empty {
                return Ok((Vec::new(), 0));
            }
            let other = other.unwrap_or_else(|| zeros(batch.clone()));
            self.disk.read(batch.clone(), move |file, batch| differences(file, batch, &other)).await
        };
        let (ranges, read) = timeout(BATCH_LIMIT, compare).await??;
        if let Some(pause) = self.throttle.charge(usize::try_from(read).unwrap_or(0)) {
            sleep(pause).await;
        }
        Ok((batch.end, ranges))
    }
}

/// Lists the ranges of a batch in which a disk differs from a replica with these digests. Also returns the bytes that either
/// side has read.
fn differences(file: &mut SparseFile, batch: Range<u64>, other: &[u8]) -> io::Result<(Vec<Range<u64>>, u64)> {
    let (mut ranges, mut read, mut buffer) = (Vec::new(), 0, vec![0; BLOCK_BYTES]);
    for (block, other) in blocks(batch).zip(other.chunks(BLOCK_BYTES / CHUNK_BYTES * DIGEST_BYTES)) {
        if is_zero(other) {
            let (data, bytes) = file.nonzero(block, CAPTURE_GRANULARITY)?;
            data.into_iter().for_each(|range| push_merged(&mut ranges, range));
            read += bytes;
            continue;
        }
        let own = digest(file, block.clone(), &mut buffer)?;
        let pairs = own.chunks(DIGEST_BYTES).zip(other.chunks(DIGEST_BYTES));
        for (start, _) in
            block.clone().step_by(CHUNK_BYTES).zip(pairs).filter(|(_, (own, other))| own != other)
        {
            push_merged(&mut ranges, start..block.end.min(start + bytes_u64(CHUNK_BYTES)));
        }
        read += block.end - block.start;
    }
    Ok((ranges, read))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn holes_equal_zeros_and_only_data_is_sent_to_a_hole() {
        const MIB: u64 = 1 << 20;
        let size = 6 * MIB + 512;
        let [mut own, mut other] =
            [&[(2 * MIB - 1, 1), (4 * MIB, 7)][..], &[(0, 0), (3 * MIB - 1, 1), (4 * MIB, 7), (size - 1, 1)]]
                .map(|bytes| {
                    let file = tempfile::tempfile().unwrap();
                    file.set_len(size).unwrap();
                    bytes.iter().for_each(|(at, byte)| file.write_all_at(&[*byte], *at).unwrap());
                    SparseFile::new(file)
                });
        let other = digests(&mut other, 0..size).unwrap();
        let (ranges, _) = differences(&mut own, 0..size, &other).unwrap();
        let chunk = CAPTURE_GRANULARITY;
        assert_eq!(ranges, [2 * MIB - chunk..2 * MIB, 3 * MIB - chunk..3 * MIB, 6 * MIB..size]);
    }
}
