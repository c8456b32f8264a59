//! A stream that records whether any data has been read from it. The kernel accepts connections even for a frozen process.
use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A flag that is set once the peer has sent any data. Clones tell the same.
#[derive(Debug, Clone, Default)]
pub struct FirstByte(Arc<AtomicBool>);

impl FirstByte {
    /// Whether a byte has come.
    pub fn anything(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Listens to a stream.
    pub(super) fn on<T>(&self, inner: T) -> FirstByteStream<T> {
        FirstByteStream { inner, heard: self.clone() }
    }
}

/// A stream that sets a [`FirstByte`] flag.
pub(super) struct FirstByteStream<T> {
    inner: T,
    heard: FirstByte,
}

impl<T: AsyncRead + Unpin> AsyncRead for FirstByteStream<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.inner).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.heard.0.store(true, Ordering::Relaxed);
        }
        read
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for FirstByteStream<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}
