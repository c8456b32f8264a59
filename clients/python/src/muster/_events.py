"""Reads the cluster's event stream, across changes of the master."""

import time
from collections.abc import Callable, Iterator

from muster import v1
from muster._connection import Connection
from muster._errors import EventsLost, Timeout


def watch(
    connection: Connection, request: v1.WatchEventsRequest, deadline: float, on_gap: Callable[[], object] | None
) -> Iterator[v1.Event]:
    for _, batch in connection.stream(v1.HealthService.WatchEvents, request, deadline, may_end=not request.follow):
        if batch.expired:
            if on_gap is None:
                raise EventsLost(f"events after {request.after} were overwritten or lost: read the current state again")
            on_gap()
        yield from batch.events
        request.after = batch.cursor
    if time.monotonic() >= deadline:
        raise Timeout("the wait for events has timed out")
