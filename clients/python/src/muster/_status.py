"""Interpretation of failed gRPC calls."""

from dataclasses import dataclass
from typing import Self, cast

import grpc
from grpc import StatusCode

from muster._errors import Refused

_CONNECTION_LOST = {
    StatusCode.UNAVAILABLE,
    StatusCode.CANCELLED,
    StatusCode.UNKNOWN,
    StatusCode.ABORTED,
    StatusCode.DEADLINE_EXCEEDED,
    # grpcio reports a reset stream with this code, and the request may have been processed.
    StatusCode.INTERNAL,
}


@dataclass(frozen=True)
class Status:
    code: StatusCode
    message: str
    metadata: dict[str, str]

    @classmethod
    def of(cls, error: grpc.RpcError) -> Self:
        call = cast(grpc.Call, error)
        metadata = {key: str(value) for key, value in call.trailing_metadata() or ()}
        return cls(call.code(), call.details() or call.code().name, metadata)

    @property
    def is_from_standby(self) -> bool:
        return "muster-master" in self.metadata

    @property
    def is_transient(self) -> bool:
        """Returns whether the call may succeed in a moment, with this master or the next."""
        lacks_quorum = self.code == StatusCode.FAILED_PRECONDITION and "muster-warning" in self.metadata
        return self.code in _CONNECTION_LOST or self.is_from_standby or lacks_quorum

    def refusal(self) -> Refused:
        keys = ("muster-reason", "muster-object-kind", "muster-object-name")
        return Refused(self.message, *(self.metadata.get(key, "") for key in keys))
