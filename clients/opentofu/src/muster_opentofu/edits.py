"""The change between a prior and a planned state, as a description for the master."""

from collections.abc import Iterable

from muster import v1

from .refresh import is_map
from .values import State

RESET = "default"


def changed_values(old: State, new: State) -> State:
    """Describes the name, and the fields and map keys that differ. Deleted ones return to their defaults."""
    changes = {"name": new["name"]}
    for name in old | new:
        if old.get(name) == new.get(name):
            continue
        if is_map(old.get(name)):
            wanted = dict.fromkeys(old[name], RESET) | new.get(name, {})
            changes[name] = {key: value for key, value in wanted.items() if value != old[name].get(key)}
        else:
            # Apart from maps, only user_data can be deleted: the other arguments then keep the cluster's value.
            changes[name] = new.get(name, "")
    return changes


def without_resets(description: State) -> State:
    """Drops the map keys that have their defaults.

    A refresh writes "default" for a short form such as windows, whatever its parts have become.
    """
    return {
        name: {key: item for key, item in value.items() if item != RESET} if is_map(value) else value
        for name, value in description.items()
    }


def merged(description: State, changes: State) -> State:
    """Applies changes to a description, key by key in its maps."""
    return description | {
        name: description.get(name, {}) | value if is_map(value) else value for name, value in changes.items()
    }


def overwritten(before: State, drift: Iterable[v1.FieldDifference], planned: Iterable[v1.FieldDifference]) -> list[str]:
    """Lists the paths of the outside changes that a plan touches. A list counts as one value, and a map does not."""

    def value_of(difference: v1.FieldDifference) -> str:
        return difference.path if is_map(before.get(difference.field)) else difference.field

    changing = set(map(value_of, planned))
    return [difference.path for difference in drift if value_of(difference) in changing]
