"""Merges the master's answer into a state. The master decides what differs, so equal values keep their spelling."""

from collections.abc import Collection, Sequence

from muster import v1

from .devices import DEVICE_LISTS, refreshed_list
from .values import State


def refreshed(state: State, current: State, compared: Collection[str], found: Sequence[v1.FieldDifference]) -> State:
    """Takes from `current` the attributes that differ, and those that were not compared."""
    result = state | {name: value for name, value in current.items() if name not in compared and not is_map(value)}
    for difference in found:
        field = difference.field
        if is_map(state[field]):
            # Only the state's own keys: any other would later look as if the configuration had dropped it.
            key = difference.path.removeprefix(f"{field}.")
            for name in [key] if key in state[field] else state[field]:
                result[field] = result[field] | {name: current.get(field, {}).get(name, "default")}
        elif field in DEVICE_LISTS:
            result[field] = refreshed_list(state[field], current[field], [it for it in found if it.field == field])
        else:
            result[field] = current.get(field)
    return result


def is_map(value: object) -> bool:
    return isinstance(value, dict)
