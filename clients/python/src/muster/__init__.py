"""Client library for Muster clusters. Start with `connect`; `muster.v1` has the messages of the gRPC API."""

from muster import v1
from muster._client import Client, connect
from muster._descriptions import describe
from muster._errors import (
    Denied,
    Error,
    EventsLost,
    JobFailed,
    Objection,
    Refused,
    Timeout,
    Unreachable,
    UsageError,
)
from muster._images import file_sha256

__all__ = [
    "Client",
    "Denied",
    "Error",
    "EventsLost",
    "JobFailed",
    "Objection",
    "Refused",
    "Timeout",
    "Unreachable",
    "UsageError",
    "connect",
    "describe",
    "file_sha256",
    "v1",
]
