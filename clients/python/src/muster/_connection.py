"""The connection to whichever host is the master, and the retrying of calls."""

import math
import threading
import time
from collections.abc import Callable, Generator
from typing import TypeVar

import grpc

from muster._discovery import NoMaster, Search
from muster._errors import Unreachable, UsageError
from muster._method import Request, Response, Streaming, Unary
from muster._settings import Settings
from muster._status import Status

T = TypeVar("T")

# Time for a daemon to restart. If no address answers at first, waiting longer would mostly hide a wrong setting.
_FIRST_CONTACT_S = 3.0
_PAUSE_FIRST_S = 0.1
_PAUSE_MAX_S = 1.0
# Streams are reopened after this time, which bounds the wait for one that has stalled on a live connection.
_STREAM_LIFETIME_S = 30.0


def deadline_after(timeout: float) -> float:
    if not isinstance(timeout, int | float) or not 0 < timeout <= 1e9:
        raise UsageError(f"invalid timeout {timeout!r}: expected a positive number of seconds, up to 1e9")
    return time.monotonic() + timeout


class _Outage:
    """The backoff within a series of failed attempts."""

    def __init__(self) -> None:
        self._since = math.inf
        self._pause = _PAUSE_FIRST_S

    def pause(self, cause: object, limit: float) -> None:
        self._since = min(self._since, time.monotonic())
        if time.monotonic() - self._since >= limit:
            raise Unreachable(f"cannot reach the master: {cause}") from None
        time.sleep(self._pause)
        self._pause = min(self._pause * 2, _PAUSE_MAX_S)


class Connection:
    def __init__(self, settings: Settings, timeout: float) -> None:
        deadline_after(timeout)
        self.metadata = settings.metadata
        self._settings, self._timeout = settings, timeout
        self._lock = threading.Lock()
        self._channel: grpc.Channel | None = None
        self._is_closed = False

    def open(self) -> None:
        outage, limit = _Outage(), min(_FIRST_CONTACT_S, self._timeout)
        while True:
            try:
                self._master(self._timeout)
                return
            except NoMaster as error:
                if error.has_standby:
                    limit = self._timeout
                outage.pause(error, limit)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            if self._channel:
                self._channel.close()

    def retry(self, attempt: Callable[[grpc.Channel], T]) -> T:
        """Repeats an idempotent attempt until a master answers it."""
        outage = _Outage()
        while True:
            try:
                channel = self._master(self._timeout)
                return attempt(channel)
            except NoMaster as error:
                outage.pause(error, self._timeout)
            except grpc.RpcError as error:
                self._recover(channel, Status.of(error), outage)

    def call(self, method: Unary[Request, Response], request: Request) -> Response:
        """Makes an idempotent call."""
        if not isinstance(request, method.request):
            raise UsageError(f"{method.path} takes a {method.request.__name__}, not a {type(request).__name__}")

        def attempt(channel: grpc.Channel) -> Response:
            return channel.unary_unary(method.path, method.encode, method.decode)(request, self._timeout, self.metadata)

        return self.retry(attempt)

    def stream(
        self, method: Streaming[Request, Response], request: Request, deadline: float, *, may_end: bool = False
    ) -> Generator[tuple[int, Response], None, None]:
        """Yields responses until the deadline, each with its index in the present stream.

        A broken stream is reopened with `request`, which the caller can update. So is a closed one, unless `may_end`.
        """
        outage = _Outage()
        while (remaining := deadline - time.monotonic()) > 0:
            try:
                channel = self._master(min(remaining, self._timeout))
            except NoMaster as error:
                outage.pause(error, self._timeout)
                continue
            lifetime, index = min(deadline - time.monotonic(), _STREAM_LIFETIME_S), -1
            call = channel.unary_stream(method.path, method.encode, method.decode)(request, lifetime, self.metadata)
            expiry = time.monotonic() + lifetime
            try:
                for index, response in enumerate(call):
                    outage = _Outage()
                    yield index, response
                if may_end:
                    return
                outage.pause("it has closed the stream", self._timeout)
            except grpc.RpcError as error:
                if index < 0 or time.monotonic() < expiry:
                    self._recover(channel, Status.of(error), outage)
            finally:
                call.cancel()

    def _master(self, timeout: float) -> grpc.Channel:
        if not self._lock.acquire(timeout=timeout):
            raise NoMaster(dict.fromkeys(self._settings.addresses, "no reply"), has_standby=False)
        try:
            if self._is_closed:
                raise UsageError("the client is closed")
            self._channel = channel = self._channel or Search(self._settings, timeout).run()
            return channel
        finally:
            self._lock.release()

    def _recover(self, channel: grpc.Channel, status: Status, outage: _Outage) -> None:
        """Prepares for another attempt, or raises the reason why there is none."""
        if not status.is_transient:
            raise status.refusal() from None
        # Other threads may still use the channel, which closes with its last reference. A race costs one more search.
        if self._channel is channel:
            self._channel = None
        outage.pause(status.message, self._timeout)
