"""The connection options. Plugins import `muster` late, so that they can explain its absence."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from muster import Client

CONNECTION_OPTIONS: dict[str, dict[str, object]] = {
    "master": {"type": "list", "elements": "str"},
    "token": {"type": "str", "no_log": True},
    "token_file": {"type": "path"},
    "ca": {"type": "path"},
    "cert": {"type": "path"},
    "key": {"type": "path"},
    "connect_timeout": {"type": "float", "default": 60},
}


def import_problem() -> str | None:
    """Returns the reason why the package cannot be used, if there is one."""
    try:
        from muster import v1  # noqa: F401
    except ImportError as error:
        return (
            f"{sys.executable} cannot import Muster's Python package ({error}): install it from Muster's source with "
            "`pip install ./clients/python`, not from a public index, or set ansible_python_interpreter"
        )
    return None


def connect(options: Mapping[str, Any]) -> Client:
    import muster

    arguments = {name: options[name] for name in CONNECTION_OPTIONS}
    timeout = arguments.pop("connect_timeout")
    return muster.connect(timeout=timeout, **arguments)
