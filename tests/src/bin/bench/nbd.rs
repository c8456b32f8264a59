//! A load generator that writes to an NBD export on a Unix socket.

use std::{
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::Path,
    time::{Duration, Instant},
};

use crate::{Failure, guest::LIMIT};

const OPTION_MAGIC: &[u8] = b"IHAVEOPT";
/// Fixed newstyle negotiation, without the padding after the export's size.
const CLIENT_FLAGS: u32 = 3;
const OPTION_EXPORT_NAME: u32 = 1;
const REQUEST_MAGIC: u32 = 0x2560_9513;
const COMMAND_WRITE: u16 = 1;
const COMMAND_FLUSH: u16 = 3;
/// A prime. Stepping by so many blocks visits all of a disk, and never two neighbours in a row.
const RANDOM_STRIDE: u64 = 40_503_557;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Sequential,
    Random,
}

/// A pattern of writes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Load {
    pub(crate) block_bytes: u32,
    pub(crate) order: Order,
    /// The number of requests in flight.
    pub(crate) depth: u32,
    /// Whether a flush follows each write. Needs a depth of 1.
    pub(crate) flushes: bool,
}

pub(crate) struct Connection {
    stream: UnixStream,
    disk_bytes: u64,
    /// The number of writes so far. A run continues where the previous one ended.
    written: u64,
}

impl Connection {
    /// Connects to the export with the empty name.
    pub(crate) fn open(socket: &Path) -> Result<Self, Failure> {
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(LIMIT))?;
        stream.set_write_timeout(Some(LIMIT))?;
        stream.read_exact(&mut [0; 18])?;
        let option = [&CLIENT_FLAGS.to_be_bytes(), OPTION_MAGIC, &OPTION_EXPORT_NAME.to_be_bytes(), &[0; 4]];
        stream.write_all(&option.concat())?;
        let mut size = [0; 8];
        stream.read_exact(&mut size)?;
        stream.read_exact(&mut [0; 2])?;
        Ok(Connection { stream, disk_bytes: u64::from_be_bytes(size), written: 0 })
    }

    /// Writes the whole disk once, so that later writes allocate nothing.
    pub(crate) fn fill(&mut self, load: Load) -> Result<(), Failure> {
        let blocks = self.disk_bytes / u64::from(load.block_bytes);
        self.write_while(load, |count| u64::from(count) < blocks).map(drop)
    }

    /// Writes for a while, and returns the number of writes.
    pub(crate) fn run(&mut self, load: Load, time: Duration) -> Result<u32, Failure> {
        let began = Instant::now();
        self.write_while(load, |_| began.elapsed() < time)
    }

    /// Writes while a condition on the number of writes holds, and then flushes.
    fn write_while(&mut self, load: Load, goes_on: impl Fn(u32) -> bool) -> Result<u32, Failure> {
        // Not zeros, which would become holes.
        let data = vec![0xa5; usize::try_from(load.block_bytes)?];
        let blocks = self.disk_bytes / u64::from(load.block_bytes);
        let stride = match load.order {
            Order::Sequential => 1,
            Order::Random => RANDOM_STRIDE,
        };
        let (mut count, mut in_flight) = (0, 0);
        while goes_on(count) {
            self.send(COMMAND_WRITE, self.written * stride % blocks * u64::from(load.block_bytes), &data)?;
            self.written += 1;
            count += 1;
            in_flight += 1;
            if in_flight == load.depth {
                self.receive()?;
                in_flight -= 1;
            }
            if load.flushes {
                self.flush()?;
            }
        }
        (0..in_flight).try_for_each(|_| self.receive())?;
        self.flush()?;
        Ok(count)
    }

    fn flush(&mut self) -> Result<(), Failure> {
        self.send(COMMAND_FLUSH, 0, &[])?;
        self.receive()
    }

    fn send(&mut self, command: u16, offset: u64, data: &[u8]) -> Result<(), Failure> {
        let (flags, cookie, length) = (0_u16, self.written, u32::try_from(data.len())?);
        let request = [
            &REQUEST_MAGIC.to_be_bytes()[..],
            &flags.to_be_bytes(),
            &command.to_be_bytes(),
            &cookie.to_be_bytes(),
            &offset.to_be_bytes(),
            &length.to_be_bytes(),
            data,
        ];
        Ok(self.stream.write_all(&request.concat())?)
    }

    fn receive(&mut self) -> Result<(), Failure> {
        let mut reply = [0; 16];
        self.stream.read_exact(&mut reply)?;
        match u32::from_be_bytes([reply[4], reply[5], reply[6], reply[7]]) {
            0 => Ok(()),
            error => Err(format!("a request to the guest's disk failed with NBD error {error}").into()),
        }
    }
}
