"""Receives mail, webhooks and heartbeats on loopback, until its standard input is closed.

It prints its ports as JSON, and appends what it accepts to NAME.jsonl in the given directory. NAME is the local part of
the recipient, or the first part of the URL's path. While NAME.status exists, its content is the HTTP answer.
"""

import asyncio
import email
import email.policy
import json
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import trustme
from aiosmtpd.smtp import SMTP, AuthResult
from standardwebhooks import Webhook, WebhookVerificationError

DIRECTORY = Path(sys.argv[1])
PASSWORD, SECRET = sys.argv[2:4]


def record(name, value):
    with (DIRECTORY / f"{name}.jsonl").open("a") as file:
        file.write(json.dumps(value) + "\n")


class Mail:
    async def handle_DATA(self, _server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        value = {"headers": dict(mail), "summary": mail["Subject"], "body": mail.get_content()}
        for recipient in envelope.rcpt_tos:
            record(recipient.split("@")[0], value | {"authenticated": bool(session.authenticated)})
        return "250 OK"


def authenticate(_server, _session, _envelope, _mechanism, data):
    if (data.login, data.password.decode()) == (b"muster", PASSWORD):
        return AuthResult(success=True)
    return AuthResult(success=False, handled=False, message=f"535 {data.password.decode()} is wrong")


class Http(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer({})

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        try:
            event = Webhook(SECRET).verify(body, dict(self.headers))
        except WebhookVerificationError:
            return self.send_error(401)
        assert event["id"] == self.headers["webhook-id"]
        self.answer(event)

    def answer(self, value):
        name = self.path.split("/")[1]
        try:
            status = (DIRECTORY / f"{name}.status").read_text()
        except FileNotFoundError:
            status = "204"
        record(name if status == "204" else f"{name}-refused", value)
        if status == "hang":
            return time.sleep(600)
        self.send_response(int(status))
        self.send_header("location", "/redirected")
        self.end_headers()

    def log_message(self, *_):
        pass


async def main():
    authority, tls, ports = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), {}
    authority.issue_cert("127.0.0.1").configure_cert(tls)
    authority.cert_pem.write_to_path(DIRECTORY / "ca.pem")
    strict = {"tls_context": tls, "require_starttls": True, "auth_required": True, "authenticator": authenticate}
    for name, options, wrapper in [("starttls", strict, None), ("implicit", {}, tls), ("none", {}, None)]:
        server = await asyncio.get_running_loop().create_server(
            lambda options=options: SMTP(Mail(), hostname="localhost", **options), "127.0.0.1", 0, ssl=wrapper
        )
        ports[name] = server.sockets[0].getsockname()[1]
    for name in ["http", "https"]:
        server = ThreadingHTTPServer(("127.0.0.1", 0), Http)
        if name == "https":
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        ports[name] = server.server_port
    print(json.dumps(ports), flush=True)
    await asyncio.to_thread(sys.stdin.read)


asyncio.run(main())
