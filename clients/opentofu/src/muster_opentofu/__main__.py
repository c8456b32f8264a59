"""The plugin process: its handshake with OpenTofu, its signals and its exit.

The runner of the library `tf` is not used, because it aborts all calls on an interrupt. An object that is being created
would then be missing from the state.
"""

import base64
import os
import signal
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from tf.gen import grpc_controller_pb2, grpc_controller_pb2_grpc, tfplugin_pb2_grpc

from .servicer import Servicer

# Well above OpenTofu's default parallelism of 10, so that a request to stop does not wait behind jobs.
THREADS_MAX = 256
PARENT_POLL_S = 0.5
SHUTDOWN_GRACE_S = 0.2


class Controller(grpc_controller_pb2_grpc.GRPCControllerServicer):
    """The service through which OpenTofu ends a plugin."""

    def __init__(self) -> None:
        self.shutdown = threading.Event()

    def Shutdown(self, request: object, context: object) -> grpc_controller_pb2.Empty:
        self.shutdown.set()
        return grpc_controller_pb2.Empty()


def listen(server: grpc.Server, socket: str) -> str:
    """Adds a TLS socket with a new certificate, and returns the handshake line that announces both."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=localhost")
    now, margin = datetime.now(UTC), timedelta(days=30)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), now - margin, now + margin)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pair = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), certificate.public_bytes(Encoding.PEM)
    server.add_secure_port(f"unix:{socket}", grpc.ssl_server_credentials([pair]))
    encoded = base64.b64encode(certificate.public_bytes(Encoding.DER)).decode().rstrip("=")
    return f"1|6|unix|{socket}|grpc|{encoded}"


def main() -> None:
    """Serves OpenTofu until it asks for a shutdown or dies."""
    if "TF_PLUGIN_MAGIC_COOKIE" not in os.environ:
        sys.exit("This program is a plugin that OpenTofu starts; see docs/automation/opentofu.md.")
    # Terminals and CI runners signal the whole process group. OpenTofu then calls StopProvider, and waits for results.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    parent = os.getppid()
    controller = Controller()
    server = grpc.server(ThreadPoolExecutor(THREADS_MAX))
    tfplugin_pb2_grpc.add_ProviderServicer_to_server(Servicer(), server)
    grpc_controller_pb2_grpc.add_GRPCControllerServicer_to_server(controller, server)
    # The directory's mode 0700 keeps other users from the socket.
    with tempfile.TemporaryDirectory() as directory:
        handshake = listen(server, f"{directory}/socket")
        server.start()
        print(handshake, flush=True)
        while os.getppid() == parent and not controller.shutdown.wait(PARENT_POLL_S):
            pass
        server.stop(SHUTDOWN_GRACE_S).wait(SHUTDOWN_GRACE_S)
    # A normal exit would wait for threads that still follow jobs.
    os._exit(0)


if __name__ == "__main__":
    main()
