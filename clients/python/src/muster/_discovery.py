"""Finds the master among the candidates, and checks its release."""

from __future__ import annotations

import re
from queue import Empty, SimpleQueue
from urllib.parse import quote

import grpc

from muster import v1
from muster._errors import Refused
from muster._settings import Settings, is_host_and_port
from muster._status import Status

_PROBE_TIMEOUT_S = 10.0
# Once a standby has answered, a silent host is probably the lost master.
_ELECTION_PROBE_TIMEOUT_S = 2.0
_ADDRESSES_MAX = 64
_CHANNEL_OPTIONS = [
    # Room for a listing of the largest cluster.
    ("grpc.max_receive_message_length", 128 << 20),
    # Pings detect a frozen host, which never closes its connections.
    ("grpc.keepalive_time_ms", 5_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
    # A new channel must not inherit the reconnection backoff of an old one.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
]


class NoMaster(Exception):
    """An unsuccessful search, with the result at each address."""

    def __init__(self, results: dict[str, str], has_standby: bool) -> None:
        super().__init__("; ".join(f"{address}: {result}" for address, result in results.items()))
        self.has_standby = has_standby


class Search:
    """One search. It asks all addresses at once, and adds the targets of redirects to the settings."""

    def __init__(self, settings: Settings, timeout: float) -> None:
        self._settings = settings
        self._timeout = min(timeout, _PROBE_TIMEOUT_S)
        self._probes: dict[str, tuple[grpc.Channel, grpc.Future[v1.ClusterInfo]]] = {}
        self._answered: SimpleQueue[str] = SimpleQueue()
        self._failures: dict[str, Status] = {}

    def run(self) -> grpc.Channel:
        try:
            for address in dict.fromkeys(self._settings.addresses):
                self._probe(address)
            while address := self._next_answer():
                try:
                    _check_release(self._probes[address][1].result().version)
                    return self._probes.pop(address)[0]
                except grpc.RpcError as error:
                    self._failures[address] = status = Status.of(error)
                    self._follow_redirect(status)
            raise self._failure()
        finally:
            for channel, _ in self._probes.values():
                channel.close()

    def _probe(self, address: str) -> None:
        channel, method = _open_channel(address, self._settings.tls), v1.QueryService.GetCluster
        call = channel.unary_unary(method.path, method.encode, method.decode)
        answer = call.future(v1.GetClusterRequest(), self._timeout, self._settings.metadata)
        self._probes[address] = channel, answer
        answer.add_done_callback(lambda _: self._answered.put(address))

    def _next_answer(self) -> str:
        """Returns the next address that answers, or "" if none is worth waiting for."""
        if len(self._failures) == len(self._probes):
            return ""
        is_electing = any(status.metadata.get("muster-master") == "" for status in self._failures.values())
        try:
            return self._answered.get(timeout=_ELECTION_PROBE_TIMEOUT_S if is_electing else self._timeout)
        except Empty:
            return ""

    def _follow_redirect(self, status: Status) -> None:
        # The token goes to the new address only after TLS has proved that it belongs to the cluster.
        target, known = status.metadata.get("muster-master-address", ""), self._settings.addresses
        if self._settings.tls and is_host_and_port(target) and target not in known and len(known) < _ADDRESSES_MAX:
            known.append(target)
            self._probe(target)

    def _failure(self) -> Exception:
        for status in self._failures.values():
            if not status.is_transient:
                return status.refusal()
        results = dict.fromkeys(self._probes, "no reply")
        for address, status in self._failures.items():
            results[address] = re.sub(r"^failed to connect to all addresses; last error: \w+: \S+ ", "", status.message)
        return NoMaster(results, any(status.is_from_standby for status in self._failures.values()))


def _open_channel(address: str, tls: grpc.ChannelCredentials | None) -> grpc.Channel:
    if tls:
        name = ("grpc.ssl_target_name_override", "muster-master")
        return grpc.secure_channel(f"dns:///{address}", tls, [*_CHANNEL_OPTIONS, name])
    return grpc.insecure_channel(f"unix:{quote(address)}", [*_CHANNEL_OPTIONS, ("grpc.default_authority", "localhost")])


def _check_release(release: str) -> None:
    if [int(number) for number in re.findall(r"[0-9]+", release)[:2]] < [0, 4]:
        raise Refused(
            f"the master runs Muster {release}, which would ignore parts of a request: upgrade it to 0.4.0 or later"
        )
