//! TLS connections between two node daemons. Each authenticates the other by its data certificate, as their QEMU
//! processes do.

use std::{
    error::Error,
    io::{Read, Write},
    path::Path,
    sync::Arc,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
    client::verify_server_name,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    server::{ParsedCertificate, WebPkiClientVerifier},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::tls::crypto_provider;

/// An authenticated connection to another node.
pub type DataChannel = TlsStream<TcpStream>;

/// The most that a server encrypts for one system call.
const SEND_BYTES_MAX: usize = 256 * 1024;

type Failure = Box<dyn Error + Send + Sync>;

/// This node's data certificate, and the one node that may be at the other end. Callers limit the time of a handshake.
pub struct DataPeer {
    name: ServerName<'static>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl DataPeer {
    /// Reads the directory of the data certificate.
    ///
    /// # Errors
    /// When a file is missing or invalid.
    pub fn new(directory: &Path, name: &str) -> Result<Self, Failure> {
        let mut roots = RootCertStore::empty();
        for ca in CertificateDer::pem_file_iter(directory.join("ca-cert.pem"))? {
            roots.add(ca?)?;
        }
        let roots = Arc::new(roots);
        let chain = vec![CertificateDer::from_pem_file(directory.join("server-cert.pem"))?];
        let key = PrivateKeyDer::from_pem_file(directory.join("server-key.pem"))?;
        let client = ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(chain.clone(), key.clone_key())?;
        let server = ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(
                WebPkiClientVerifier::builder_with_provider(roots, crypto_provider()).build()?,
            )
            .with_single_cert(chain, key)?;
        Ok(DataPeer { name: name.to_owned().try_into()?, client: Arc::new(client), server: Arc::new(server) })
    }

    /// Performs the client's handshake.
    ///
    /// # Errors
    /// When it fails, or the server is not the peer.
    pub async fn connect(&self, stream: TcpStream) -> Result<DataChannel, Failure> {
        Ok(TlsConnector::from(self.client.clone()).connect(self.name.clone(), stream).await?.into())
    }

    /// Performs the server's handshake.
    ///
    /// # Errors
    /// When it fails, or the client is not the peer.
    pub async fn accept(&self, stream: TcpStream) -> Result<DataChannel, Failure> {
        let stream = TlsAcceptor::from(self.server.clone()).accept(stream).await?;
        self.check_client(stream.get_ref().1)?;
        Ok(stream.into())
    }

    fn check_client(&self, connection: &ServerConnection) -> Result<(), Failure> {
        let certificate =
            connection.peer_certificates().and_then(<[_]>::first).ok_or("no client certificate")?;
        Ok(verify_server_name(&ParsedCertificate::try_from(certificate)?, &self.name)?)
    }

    /// Performs the client's handshake on a blocking stream.
    ///
    /// # Errors
    /// As [`DataPeer::connect`].
    pub fn connect_blocking<S: Read + Write>(
        &self,
        mut stream: S,
    ) -> Result<impl Read + Write + use<S>, Failure> {
        let mut connection = ClientConnection::new(self.client.clone(), self.name.clone())?;
        while connection.is_handshaking() {
            connection.complete_io(&mut stream)?;
        }
        Ok(StreamOwned::new(connection, stream))
    }

    /// Performs the server's handshake on a blocking stream.
    ///
    /// # Errors
    /// As [`DataPeer::accept`].
    pub fn accept_blocking<S: Read + Write>(
        &self,
        mut stream: S,
    ) -> Result<impl Read + Write + use<S>, Failure> {
        let mut connection = ServerConnection::new(self.server.clone())?;
        connection.set_buffer_limit(Some(SEND_BYTES_MAX));
        while connection.is_handshaking() {
            connection.complete_io(&mut stream)?;
        }
        self.check_client(&connection)?;
        Ok(StreamOwned::new(connection, stream))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn both_ends_refuse_any_other_node_of_the_cluster() {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let end = |own: &str, peer| {
            let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
            let certificate = CertificateParams::new([own.to_owned()]).unwrap().signed_by(&key, &ca).unwrap();
            for (name, pem) in [
                ("ca-cert", ca.pem()),
                ("server-cert", certificate.pem()),
                ("server-key", key.serialize_pem()),
            ] {
                std::fs::write(directory.path().join(format!("{name}.pem")), pem).unwrap();
            }
            DataPeer::new(directory.path(), peer).unwrap()
        };
        for (client, server, connects) in
            [("node1", "node2", true), ("node3", "node2", false), ("node1", "node3", false)]
        {
            let (client, server) = (end(client, "node2"), end(server, "node1"));
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let outgoing = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let incoming = listener.accept().await.unwrap().0;
            assert_eq!(tokio::try_join!(client.connect(outgoing), server.accept(incoming)).is_ok(), connects);
        }
    }
}
