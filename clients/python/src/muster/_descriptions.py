"""Conversion between plain Python values and description messages. The master interprets the values."""

from collections.abc import Mapping, Sequence
from typing import Any, TypeVar

from muster import v1
from muster._errors import UsageError

Description = TypeVar("Description", v1.InstanceDescription, v1.NetworkDescription, v1.SecurityGroupDescription)


def describe(description: v1.InstanceDescription | v1.NetworkDescription | v1.SecurityGroupDescription) -> dict[str, Any]:
    """Returns the fields that are set, in the form that the `plan_*` methods take."""
    return {field.name: _plain(value) for field, value in description.ListFields()}


def _plain(value: object) -> object:
    if isinstance(value, v1.TextList):
        return list(value.items)
    if isinstance(value, v1.DeviceList):
        return [_plain(device.values) for device in value.items]
    return dict(sorted(value.items())) if isinstance(value, Mapping) else value


def to_message(kind: type[Description], description: Mapping[str, object]) -> Description:
    """Builds a message. `None` leaves a field unset, whereas an empty list is a value."""
    empty, known = kind(), [field.name for field in kind.DESCRIPTOR.fields]
    fields: dict[str, Any] = {}
    for name, value in _mapping("description", description).items():
        if name not in known:
            raise UsageError(f"unknown field {name!r} in the description: expected one of {', '.join(known)}")
        if value is not None:
            fields[name] = _field(name, value, getattr(empty, name))
    return kind(**fields)


def _field(name: str, value: object, default: object) -> object:
    """Converts a value to the type of the field's default."""
    match default:
        case v1.TextList():
            return v1.TextList(items=[_text(*item) for item in _items(name, value)])
        case v1.DeviceList():
            return v1.DeviceList(items=[v1.DeviceSettings(values=_settings(*item)) for item in _items(name, value)])
        case str():
            return _text(name, value)
        case bool():
            if not isinstance(value, bool):
                raise _invalid(name, value, "true or false")
            return value
        case int():
            if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < 1 << 32:
                raise _invalid(name, value, "an unsigned 32-bit integer")
            return value
        case _:
            return _settings(name, value)


def _items(path: str, value: object) -> list[tuple[str, object]]:
    if isinstance(value, str | bytes) or not isinstance(value, Sequence):
        raise _invalid(path, value, "a list")
    return [(f"{path}[{index}]", item) for index, item in enumerate(value)]


def _mapping(path: str, value: object) -> Mapping[str, object]:
    if not isinstance(value, Mapping):
        raise _invalid(path, value, "a mapping")
    return value


def _settings(path: str, value: object) -> dict[str, str]:
    entries = _mapping(path, value).items()
    return {_text(path, key): _text(f"{path}.{key}", item) for key, item in entries if item is not None}


def _text(path: str, value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if not isinstance(value, str | int | float):
        raise _invalid(path, value, "a string")
    try:
        return str(value).encode().decode()
    except UnicodeError:
        raise _invalid(path, value, "valid Unicode") from None


def _invalid(path: str, value: object, expected: str) -> UsageError:
    may_be_secret = path in ("user_data", "description")
    shown = f"of type {type(value).__name__}" if may_be_secret else f"{value!r:.80}"
    return UsageError(f"invalid {path} {shown}: expected {expected}")
