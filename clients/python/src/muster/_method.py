"""Typed references to gRPC methods. Unlike stubs, they belong to no channel, so they outlive a change of master."""

from dataclasses import dataclass
from typing import Generic, TypeVar

from google.protobuf.message import Message

Request = TypeVar("Request", bound=Message)
Response = TypeVar("Response", bound=Message)


@dataclass(frozen=True)
class Method(Generic[Request, Response]):
    path: str
    request: type[Request]
    response: type[Response]

    def encode(self, request: Request) -> bytes:
        return request.SerializeToString()

    def decode(self, data: bytes) -> Response:
        return self.response.FromString(data)


class Unary(Method[Request, Response]):
    """A method with one request and one response."""


class Streaming(Method[Request, Response]):
    """A method with a stream in either direction."""
