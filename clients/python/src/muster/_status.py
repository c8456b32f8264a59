"""Interpretation of failed gRPC calls."""

from dataclasses import dataclass
from typing import Self, cast

import grpc
from google.protobuf.any_pb2 import Any
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet  # type: ignore[import-not-found]
from grpc import StatusCode

from muster import v1
from muster._errors import CallDenied, Objection, Refused

_DETAILS_TRAILER = "grpc-status-details-bin"
# The number of `details` in google.rpc.Status.
_DETAILS_FIELD = 3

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
    details: bytes
    """An encoded google.rpc.Status, or nothing."""

    @classmethod
    def of(cls, error: grpc.RpcError) -> Self:
        call = cast(grpc.Call, error)
        metadata, details = {}, b""
        for key, value in call.trailing_metadata() or ():
            if isinstance(value, str):
                metadata[key] = value
            elif key == _DETAILS_TRAILER:
                details = value
        return cls(call.code(), call.details() or call.code().name, metadata, details)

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
        error = Refused(self.message, *(self.metadata.get(key, "") for key in keys))
        info, denial = _decode_details(self.details)
        if denial is not None:
            objections = [Objection(item.node, item.script, item.output) for item in denial.objections]
            error = CallDenied(self.message, objections)
        error.info = info
        return error


def _decode_details(status: bytes) -> tuple[v1.ErrorInfo | None, v1.HookDenial | None]:
    """Reads a google.rpc.Status without Google's package of it. `v1.ErrorInfo` has the fields of the standard one."""
    info, denial = None, None
    try:
        for field in UnknownFieldSet(Empty.FromString(status)):
            if field.field_number != _DETAILS_FIELD or not isinstance(field.data, bytes):
                continue
            detail = Any.FromString(field.data)
            if detail.TypeName() == "google.rpc.ErrorInfo":
                info = v1.ErrorInfo.FromString(detail.value)
            elif detail.TypeName() == "muster.v1.HookDenial":
                denial = v1.HookDenial.FromString(detail.value)
    except DecodeError:
        return None, None
    return info, denial
