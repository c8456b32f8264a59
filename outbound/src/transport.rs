//! The links of ureq's chain of connectors that differ from its own.

use std::{
    fmt,
    io::{Read, Write},
    sync::Arc,
};

use rustls::{ClientConfig, ClientConnection, StreamOwned, pki_types::ServerName};
use ureq::{
    Error,
    unversioned::transport::{
        Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, TcpConnector, Transport,
        TransportAdapter,
    },
};

use crate::addresses::{ADDRESS_TIMEOUT, interleaved};

/// Gives each of several addresses a short attempt. ureq's own connector, which follows, spends two thirds of the request's
/// time on the first.
#[derive(Debug)]
pub(crate) struct FirstToAnswer;

impl<In: Transport> Connector<In> for FirstToAnswer {
    type Out = Either<In, Box<dyn Transport>>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        if chained.is_some() || details.addrs.len() < 2 {
            return Ok(chained.map(Either::A));
        }
        for (address, attempts) in interleaved(&details.addrs).into_iter().zip(1..) {
            if ADDRESS_TIMEOUT * attempts > *details.timeout.after {
                break;
            }
            let mut addrs = details.resolver.empty();
            addrs.push(address);
            let short = ConnectionDetails {
                addrs,
                now: (details.current_time)(),
                timeout: NextTimeout { after: ADDRESS_TIMEOUT.into(), ..details.timeout },
                current_time: details.current_time.clone(),
                run_connector: details.run_connector.clone(),
                register_shutdown: details.register_shutdown.clone(),
                ..*details
            };
            if let Ok(Some(connected)) = Connector::<()>::connect(&TcpConnector::default(), &short, None) {
                return Ok(Some(Either::B(connected.boxed())));
            }
        }
        Ok(None)
    }
}

/// Starts TLS with a given configuration. ureq's own connector takes no verifier.
#[derive(Debug)]
pub(crate) struct Tls(pub(crate) Arc<ClientConfig>);

impl<In: Transport> Connector<In> for Tls {
    type Out = Either<In, TlsTransport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        let Some(plain) = chained else { return Ok(None) };
        if !details.needs_tls() {
            return Ok(Some(Either::A(plain)));
        }
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|_| Error::Tls("the host name is not valid"))?;
        let mut socket = TransportAdapter::new(plain.boxed(), details.current_time.clone());
        socket.set_timeout(details.timeout);
        let mut connection = ClientConnection::new(self.0.clone(), name)?;
        connection.complete_io(&mut socket)?;
        let buffers =
            LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Either::B(TlsTransport { buffers, stream: Box::new(StreamOwned::new(connection, socket)) })))
    }
}

pub(crate) struct TlsTransport {
    buffers: LazyBuffers,
    stream: Box<StreamOwned<ClientConnection, TransportAdapter>>,
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsTransport")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let count = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    /// No connection serves a second request.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}
