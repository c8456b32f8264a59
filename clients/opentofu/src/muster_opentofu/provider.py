"""The provider block, and what all resources of one run share."""

import os
import threading

import muster
from tf import iface, types
from tf.schema import Attribute, Schema
from tf.utils import Diagnostics

from .values import State, is_known, without_nulls

JOB_TIMEOUT_S = 3600
REASON = "OpenTofu"

ARGUMENTS = [
    Attribute("master", types.String(), "Master candidates as HOST:PORT or sockets, with commas.", optional=True),
    Attribute("token", types.String(), "An API token.", optional=True, sensitive=True),
    Attribute("token_file", types.String(), "A file with an API token.", optional=True),
    Attribute("ca", types.String(), "A file with the cluster's CA certificate.", optional=True),
    Attribute("cert", types.String(), "A file with a client certificate.", optional=True),
    Attribute("key", types.String(), "A file with that certificate's key.", optional=True),
    Attribute("timeout", types.Number(), "Seconds to wait for a master.", optional=True),
    Attribute("job_timeout", types.Number(), "Seconds to wait for a job.", optional=True),
    Attribute("reason", types.String(), "The reason of its jobs, which hooks see.", optional=True),
]


class Provider(iface.Provider):
    """One provider block during one plan or apply."""

    def __init__(self) -> None:
        self.stopping = threading.Event()
        self.ids_in_state: set[str] = set()
        self._config: State = {}
        self._client: muster.Client | None = None

    @property
    def is_connected(self) -> bool:
        return self._client is not None

    @property
    def client(self) -> muster.Client:
        if self._client is None:
            unknown = ", ".join(name for name, value in self._config.items() if not is_known(value))
            raise muster.UsageError(f"the provider's {unknown} is not known yet: apply its source first, with -target")
        return self._client

    @property
    def job_timeout(self) -> float:
        return float(self._config.get("job_timeout", JOB_TIMEOUT_S))

    @property
    def reason(self) -> str:
        return str(self._config.get("reason") or os.environ.get("MUSTER_REASON") or REASON)

    def check_not_stopping(self) -> None:
        """Keeps a job from being submitted after an interrupt."""
        if self.stopping.is_set():
            raise muster.Error("interrupted before the job was submitted")

    def validate_config(self, diags: Diagnostics, config: State) -> None:
        for name in ("timeout", "job_timeout"):
            # A fraction that no float represents exactly arrives as a string.
            if isinstance(config[name], int | float | str) and float(config[name]) <= 0:
                diags.add_error(f"Invalid {name} {config[name]}", "Expected a positive number of seconds.", [name])

    def configure_provider(self, diags: Diagnostics, config: State) -> None:
        self._config = without_nulls(config)
        # An unknown argument must not fall back to the environment, which may name another cluster.
        if not is_known(config):
            return
        arguments = {name: value for name, value in self._config.items() if name not in ("job_timeout", "reason")}
        if "timeout" in arguments:
            arguments["timeout"] = float(arguments["timeout"])
        try:
            self._client = muster.connect(**arguments)
        except muster.Error as error:
            diags.add_error("Cannot connect to the cluster", str(error))

    def full_name(self) -> str:
        return "muster.local/muster/muster"

    def get_model_prefix(self) -> str:
        return "muster_"

    def get_provider_schema(self, diags: Diagnostics) -> Schema:
        return Schema(ARGUMENTS)

    def get_data_sources(self) -> list[type[iface.DataSource]]:
        return []

    def get_resources(self) -> list[type[iface.Resource]]:
        """Returns none, because `Servicer` has its own table."""
        return []
