"""Serves a directory as a read-only S3 bucket on the loopback address, and delays each request."""

import contextlib
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

BUCKET = "backups"


class Server(ThreadingHTTPServer):
    request_queue_size = 64
    root: Path
    latency_s: float
    sent_bytes = 0
    counting = threading.Lock()

    @property
    def location(self) -> str:
        """The bucket as restic names it."""
        return f"s3:http://127.0.0.1:{self.server_port}/{BUCKET}"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing."""

    def start(self, status: int, length: int) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(length))
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("ETag", '"0"')
        self.end_headers()

    def send_text(self, status: int, text: str) -> None:
        self.start(status, len(text))
        if self.command == "GET":
            self.wfile.write(text.encode())

    def send_list(self, prefix: str) -> None:
        root, entries = self.server.root, []
        for file in sorted((root / prefix).rglob("*")):
            if file.is_file():
                key, size = file.relative_to(root), file.stat().st_size
                entries.append(f"<Contents><Key>{key}</Key><Size>{size}</Size></Contents>")
        self.send_text(200, f"<ListBucketResult>{''.join(entries)}</ListBucketResult>")

    def send_file(self, path: Path) -> None:
        size, wanted = path.stat().st_size, self.headers.get("Range")
        first, last = (wanted or "bytes=0-").removeprefix("bytes=").split("-")
        length = min(int(last or size) + 1, size) - int(first)
        self.start(206 if wanted else 200, length)
        if self.command == "GET":
            with path.open("rb") as file:
                sent = self.connection.sendfile(file, int(first), length)
            with self.server.counting:
                self.server.sent_bytes += sent

    def do_GET(self) -> None:
        time.sleep(self.server.latency_s)
        url = urlsplit(self.path)
        query, key = parse_qs(url.query, keep_blank_values=True), url.path.removeprefix(f"/{BUCKET}").strip("/")
        prefix = query.get("prefix", [""])[0].strip("/")
        if ".." in key + prefix:
            self.send_text(403, "<Error><Code>AccessDenied</Code></Error>")
        elif "location" in query:
            self.send_text(200, "<LocationConstraint></LocationConstraint>")
        elif not key:
            self.send_list(prefix)
        elif (self.server.root / key).is_file():
            self.send_file(self.server.root / key)
        else:
            self.send_text(404, "<Error><Code>NoSuchKey</Code></Error>")

    do_HEAD = do_GET


@contextlib.contextmanager
def serve(root: Path, latency_s: float) -> Iterator[Server]:
    with Server(("127.0.0.1", 0), Handler) as server:
        server.root, server.latency_s = root, latency_s
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
