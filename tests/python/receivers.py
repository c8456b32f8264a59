"""Receives mail, webhooks and heartbeats on loopback, until its standard input is closed.

It prints its ports as JSON, and appends what it accepts to NAME.jsonl in the given directory. NAME is the local part of
the recipient, or the first part of the URL's path. While NAME.status exists, its content is the HTTP answer. The
HTTP port also answers as a proxy. The ports `own-*` have a self-signed certificate, and `http` and `none` are
silent on ::1.
"""

import asyncio
import base64
import email
import email.policy
import json
import socket
import ssl
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

import trustme
from aiosmtpd.smtp import SMTP, AuthResult
from standardwebhooks import Webhook, WebhookVerificationError

DIRECTORY = Path(sys.argv[1])
PASSWORD, SECRET = sys.argv[2:4]


def record(name, value):
    with (DIRECTORY / f"{name}.jsonl").open("a") as file:
        file.write(json.dumps(value) + "\n")


class Mail:
    async def handle_RCPT(self, _server, _session, envelope, address, _options):
        if address.startswith("unknown@"):
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        value = {"headers": dict(mail), "summary": mail["Subject"], "body": mail.get_content()}
        value["helo"] = session.host_name
        for recipient in envelope.rcpt_tos:
            record(recipient.split("@")[0], value | {"authenticated": bool(session.authenticated)})
        return "250 OK"


def authenticate(_server, _session, _envelope, _mechanism, data):
    if (data.login, data.password.decode()) == (b"muster", PASSWORD):
        return AuthResult(success=True)
    return AuthResult(success=False, handled=False, message=f"535 {data.password.decode()} is wrong")


class Http(BaseHTTPRequestHandler):
    def do_GET(self):
        login = base64.b64decode(self.headers.get("authorization", "").removeprefix("Basic ")).decode()
        self.answer({"path": self.path, "login": login})

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        try:
            event = Webhook(SECRET).verify(body, dict(self.headers))
        except WebhookVerificationError:
            return self.send_error(401)
        assert event["id"] == self.headers["webhook-id"]
        self.answer(event)

    def answer(self, value):
        name = urlsplit(self.path).path.split("/")[1]
        try:
            status = (DIRECTORY / f"{name}.status").read_text()
        except FileNotFoundError:
            status = "204"
        status, _, word = status.partition(" if ")
        if word not in json.dumps(value):
            status = "204"
        record(name if status == "204" else f"{name}-refused", value)
        if status == "hang":
            return time.sleep(600)
        self.send_response(int(status))
        self.send_header("location", "/redirected")
        if status == "429":
            self.send_header("retry-after", "600")
        self.end_headers()
        if word and status != "204":
            self.wfile.write(b'{"error": "not for us"}')

    def log_message(self, *_):
        pass


def self_signed():
    """Returns a context with the certificate that `openssl req -x509` makes, which claims to be a CA."""
    files = [DIRECTORY / "own.pem", DIRECTORY / "own.key"]
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=own", "-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run([*command, "-out", files[0], "-keyout", files[1]], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*files)
    return context


def silence(port):
    """Fills the queue of a port on ::1, so that further connections get no answer. Returns the sockets."""
    try:
        listener = socket.create_server(("::1", port), family=socket.AF_INET6, backlog=0)
    except OSError:
        return []
    return [listener, socket.create_connection(("::1", port))]


async def main():
    authority, tls, ports = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), {}
    authority.issue_cert("127.0.0.1").configure_cert(tls)
    authority.cert_pem.write_to_path(DIRECTORY / "ca.pem")
    strict = {"tls_context": tls, "require_starttls": True, "auth_required": True, "authenticator": authenticate}
    own = self_signed()
    modes = [("starttls", strict, None), ("implicit", {}, tls), ("none", {}, None)]
    for name, options, wrapper in [*modes, ("own-starttls", {"tls_context": own}, None)]:
        server = await asyncio.get_running_loop().create_server(
            lambda options=options: SMTP(Mail(), hostname="localhost", **options), "127.0.0.1", 0, ssl=wrapper
        )
        ports[name] = server.sockets[0].getsockname()[1]
    for name, context in [("http", None), ("https", tls), ("own-https", own)]:
        server = ThreadingHTTPServer(("127.0.0.1", 0), Http)
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        ports[name] = server.server_port
    _silent = [silence(ports[name]) for name in ["http", "none"]]
    print(json.dumps(ports), flush=True)
    await asyncio.to_thread(sys.stdin.read)


asyncio.run(main())
