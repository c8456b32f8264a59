//! Finds the blocks in which a disk differs from its replica, without sending their data.
//!
//! The replica's node listens for one authenticated connection. For each byte that the primary sends, it answers with the
//! SHA-256 digests of the next [`BATCH_BYTES`]. Both nodes read their files at the same time.

use std::{
    fs::File,
    io,
    net::{IpAddr, SocketAddr},
    num::NonZeroU64,
    ops::Range,
    os::unix::fs::FileExt,
    sync::Arc,
    time::Duration,
};

use muster_proto::transport::{DataChannel, DataPeer};
use rustix::{
    fs::{Advice, SeekFrom},
    io::Errno,
};
use sha2::{Digest, Sha256};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::spawn_blocking,
    time::timeout,
};

const BLOCK_BYTES: usize = 1 << 20;
const BATCH_BYTES: u64 = 64 << 20;
const DIGEST_BYTES: usize = 32;
/// How long the port stays open for a primary, which may have no need for it.
const OFFER_LIMIT: Duration = Duration::from_secs(120);
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// How long either side may take for a batch.
const BATCH_LIMIT: Duration = Duration::from_secs(120);

/// A volume that is hashed batch by batch.
pub(crate) struct Hasher {
    file: Arc<File>,
    rest: Range<u64>,
}

impl Hasher {
    pub(crate) fn new(file: File, bytes: u64) -> Self {
        Hasher { file: Arc::new(file), rest: 0..bytes }
    }

    /// Returns the next batch, and the digests of its blocks.
    async fn next(&mut self) -> io::Result<(Range<u64>, Vec<u8>)> {
        let (file, batch) =
            (self.file.clone(), self.rest.start..self.rest.end.min(self.rest.start + BATCH_BYTES));
        self.rest.start = batch.end;
        spawn_blocking(move || Ok((batch.clone(), digests(&file, batch)?))).await?
    }
}

fn blocks(batch: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let starts = batch.clone().step_by(BLOCK_BYTES);
    starts.clone().zip(starts.skip(1).chain([batch.end])).map(|(start, end)| start..end)
}

/// Hashes the blocks of a batch. The digest of a block of zeros is all zeros, so that holes need not be read.
fn digests(file: &File, batch: Range<u64>) -> io::Result<Vec<u8>> {
    let (mut digests, mut buffer, zeros) = (Vec::new(), vec![0; BLOCK_BYTES], vec![0; BLOCK_BYTES]);
    // QEMU writes past the page cache, which must neither answer these reads nor fill up with them.
    let uncache =
        || rustix::fs::fadvise(file, batch.start, NonZeroU64::new(batch.end - batch.start), Advice::DontNeed);
    uncache()?;
    for block in blocks(batch.clone()) {
        let data_at = rustix::fs::seek(file, SeekFrom::Data(block.start));
        let is_hole = data_at.map_or_else(|error| error == Errno::NXIO, |at| at >= block.end);
        let length =
            if is_hole { 0 } else { usize::try_from(block.end - block.start).unwrap_or(BLOCK_BYTES) };
        let data = &mut buffer[..length];
        file.read_exact_at(data, block.start)?;
        digests.extend(if *data == zeros[..length] {
            [0; DIGEST_BYTES]
        } else {
            Sha256::digest(data).into()
        });
    }
    uncache()?;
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
            channel.write_all(&replica.next().await?.1).await?;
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
}

impl Comparison {
    pub(crate) async fn connect(disk: Hasher, at: SocketAddr, peer: &DataPeer) -> io::Result<Self> {
        let connect = async {
            let stream = TcpStream::connect(at).await?;
            stream.set_nodelay(true)?;
            peer.connect(stream).await.map_err(io::Error::other)
        };
        Ok(Comparison { disk, channel: timeout(HANDSHAKE_LIMIT, connect).await?? })
    }

    /// Compares the next batch. Returns its end, and the ranges in it that differ.
    pub(crate) async fn next(&mut self) -> io::Result<(u64, Vec<Range<u64>>)> {
        let compare = async {
            self.channel.write_u8(0).await?;
            self.channel.flush().await?;
            let (batch, own) = self.disk.next().await?;
            let mut other = vec![0; own.len()];
            self.channel.read_exact(&mut other).await?;
            Ok((batch.end, differences(batch, &own, &other)))
        };
        timeout(BATCH_LIMIT, compare).await?
    }
}

fn differences(batch: Range<u64>, own: &[u8], other: &[u8]) -> Vec<Range<u64>> {
    let pairs = own.chunks(DIGEST_BYTES).zip(other.chunks(DIGEST_BYTES));
    let mut ranges: Vec<Range<u64>> = Vec::new();
    for (block, _) in blocks(batch).zip(pairs).filter(|(_, (own, other))| own != other) {
        match ranges.last_mut() {
            Some(last) if last.end == block.start => last.end = block.end,
            Some(_) | None => ranges.push(block),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_equal_zeros_and_adjacent_differences_are_merged() {
        const MIB: u64 = 1 << 20;
        let size = 6 * MIB + 512;
        let [own, other] =
            [&[(0, 0), (MIB, 1), (4 * MIB, 7)][..], &[(3 * MIB - 1, 1), (4 * MIB, 7), (size - 1, 1)]].map(
                |bytes| {
                    let file = tempfile::tempfile().unwrap();
                    file.set_len(size).unwrap();
                    bytes.iter().for_each(|(at, byte)| file.write_all_at(&[*byte], *at).unwrap());
                    digests(&file, 0..size).unwrap()
                },
            );
        assert_eq!(differences(0..size, &own, &other), [MIB..3 * MIB, 6 * MIB..size]);
    }
}
