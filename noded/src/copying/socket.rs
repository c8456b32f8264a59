//! A blocking TCP connection whose waits end with a cancellation, a deadline or a long silence.

use std::{
    cell::Cell,
    io::{self, BufReader, IoSlice, Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use crate::cancel::{Cancel, ENDED};

/// Between two looks at the cancellation.
pub(super) const POLL_PERIOD: Duration = Duration::from_millis(100);
/// For connecting, and again for the handshake.
pub(super) const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// A source reports twice a second, but one read of its disk may take longer.
const SILENCE_LIMIT: Duration = Duration::from_secs(60);
/// TLS asks for a few KiB at a time.
pub(super) const BUFFER_BYTES: usize = 256 * 1024;

/// The limits of a connection, which its owner keeps after TLS has taken the socket.
pub(super) struct Limits<'a> {
    cancel: &'a Cancel,
    handshake_deadline: Cell<Option<Instant>>,
}

impl<'a> Limits<'a> {
    pub(super) fn new(cancel: &'a Cancel) -> Self {
        Limits { cancel, handshake_deadline: Cell::new(Some(Instant::now() + CONNECT_LIMIT)) }
    }

    pub(super) fn end_handshake(&self) {
        self.handshake_deadline.set(None);
    }

    fn wait_for<T>(&self, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let deadline = self.handshake_deadline.get().unwrap_or_else(|| Instant::now() + SILENCE_LIMIT);
        loop {
            if self.cancel.is_cancelled() {
                return Err(io::Error::other(ENDED));
            } else if Instant::now() > deadline {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer does not respond"));
            }
            match call() {
                Err(error)
                    if [io::ErrorKind::WouldBlock, io::ErrorKind::Interrupted].contains(&error.kind()) => {}
                result => return result,
            }
        }
    }
}

struct Watched<'a>(TcpStream, &'a Limits<'a>);

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.wait_for(|| self.0.read(buffer))
    }
}

pub(super) struct Socket<'a>(BufReader<Watched<'a>>);

impl<'a> Socket<'a> {
    pub(super) fn new(stream: TcpStream, limits: &'a Limits<'a>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(POLL_PERIOD))?;
        stream.set_write_timeout(Some(POLL_PERIOD))?;
        Ok(Socket(BufReader::with_capacity(BUFFER_BYTES, Watched(stream, limits))))
    }
}

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(data)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let Watched(stream, limits) = self.0.get_mut();
        limits.wait_for(|| stream.write_vectored(parts))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Describes an error of a connection, without the advice that the TLS library has for programmers.
pub(super) fn describe(error: &io::Error) -> String {
    match error.kind() == io::ErrorKind::UnexpectedEof {
        true => "the peer closed the connection".to_owned(),
        false => error.to_string(),
    }
}
