"""OpenTofu's values as Python objects, in which any part can be null or unknown."""

from typing import Any

import msgpack
from tf.gen import tfplugin_pb2 as pb
from tf.types import Unknown

State = dict[str, Any]


def decode(value: pb.DynamicValue) -> Any:
    """Decodes a value. Unlike the library's decoder, it recognizes unknown values with refinements such as a prefix."""
    return msgpack.unpackb(value.msgpack, ext_hook=lambda _code, _data: Unknown) if value.msgpack else None


def is_known(value: object) -> bool:
    """Tells whether all parts of a value are known."""
    if isinstance(value, dict):
        return all(map(is_known, value.values()))
    if isinstance(value, list):
        return all(map(is_known, value))
    return value is not Unknown


def without_nulls(value: Any) -> Any:
    """Drops the null entries of maps at any depth, since null means "not set"."""
    if isinstance(value, dict):
        return {key: without_nulls(item) for key, item in value.items() if item is not None}
    if isinstance(value, list):
        return [without_nulls(item) for item in value]
    return value


def resolve(planned: State, actual: State) -> State:
    """Fills in the unknown attributes. OpenTofu does not let an apply change the known ones."""
    return {name: actual.get(name) if value is Unknown else value for name, value in planned.items()}
