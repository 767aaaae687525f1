"""The Compose projects that the tests read, and Docker Compose's own reading of each.

To record them again, run `python -m tests.applications.compose.corpus PATH/TO/docker-compose`.
They were recorded with conda-forge's docker-compose 5.5.1, which needs no Docker engine for this.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.compose import loader
from holdfast.applications.compose.projects import ComposeProject

ROOT = Path(__file__).resolve().parent
RECORDED = ROOT / "recorded.json"
ENVIRONMENT = {"HOME": "/home/user"}
PROJECTS = sorted({str(path.parent.relative_to(ROOT)) for path in ROOT.glob("*/*/compose.y*ml")})


def load(directory: Path, **options: Any) -> ComposeProject:
    """Read the project in a directory, whatever this process's environment is."""
    load_options = loader.LoadOptions(str(directory), ENVIRONMENT, **options)
    return loader.load(load_options, LocalFiles(), lambda _warning: None)


def portable(text: str) -> Any:
    """Parse JSON, with this directory's path replaced."""
    return json.loads(text.replace(str(ROOT), "/corpus"))


def record(program: str) -> None:
    """Write what `program config` prints for each project, one project a line."""
    lines = []
    for name in PROJECTS:
        command = [program, "config", "--format", "json"]
        output = subprocess.check_output(command, cwd=ROOT / name, env=ENVIRONMENT, text=True)
        lines.append(f'"{name}": {json.dumps(portable(output), sort_keys=True)}')
    RECORDED.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    record(sys.argv[1])
