"""The lists of disks and NICs in a state. The master decides which entry stands for which device."""

import re
from collections.abc import Iterable

from muster import v1

from .values import State

DEVICE_LISTS = ("disks", "nics")
DISK_KEYS = ("size", "name", "pool", "mode")
KEYS_WITHOUT_DEFAULT = ("size", "pool", "mac")

# The path of a device or of one of its keys, such as nics[0].vlan.
PATH = re.compile(r"(?:disks|nics)\[(?P<device>[^]]+)\](?:\.(?P<key>.+))?")


def refreshed_list(entries: list[State], current: list[State], found: Iterable[v1.FieldDifference]) -> list[State]:
    """Updates a list from its differences. An entry gains no key, since the next plan would reset that key."""
    kept = {index: dict(entry) for index, entry in enumerate(entries)}
    unlisted = set()
    for difference in found:
        path = PATH.fullmatch(difference.path)
        if path is None:
            # The master cannot tell which entry is which device.
            keys = {key for entry in entries for key in entry}
            return [{key: value for key, value in device.items() if key in keys} for device in current]
        if path["key"]:
            kept[int(path["device"])][path["key"]] = difference.current
        elif difference.HasField("desired"):
            del kept[int(path["device"])]
        else:
            unlisted.add(path["device"])
    result = list(kept.values())
    for index, device in enumerate(current):
        if device.get("name", str(index)) in unlisted:
            result.insert(index, device)
    return result


def follows_rename(difference: v1.FieldDifference, nics: list[State]) -> bool:
    """Tells whether an unchanged instance differs from its state because a network now has a name that `nics` uses."""
    path = PATH.fullmatch(difference.path)
    if path is None:
        return False
    if path["key"] == "network":
        return any(nic.get("network") == difference.current for nic in nics)
    # To the master, an address from the pool of the old name is not the present one.
    return (path["key"], difference.desired) == ("ip", "pool")


def deleted_keys(before: list[State], after: list[State]) -> list[str]:
    """Lists the keys that more entries have lost than the list has lost entries."""
    removed = max(len(before) - len(after), 0)
    keys = sorted({key for entry in before for key in entry})
    return [key for key in keys if sum(key in it for it in before) - sum(key in it for it in after) > removed]
