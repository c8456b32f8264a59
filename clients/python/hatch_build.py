"""Build hook that adds `muster.v1` to the wheel, without writing to the checkout."""

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class GenerateMessages(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            sys.exit("an editable install would lack the generated package muster.v1: install without -e")
        self.output = TemporaryDirectory()
        subprocess.run([sys.executable, Path(self.root, "generate.py"), self.output.name], check=True)
        build_data["force_include"][f"{self.output.name}/muster/v1"] = "muster/v1"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.output.cleanup()
