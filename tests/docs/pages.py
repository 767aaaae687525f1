"""The generated pages of the reference. Running this module (`bin/docs --generate`) writes them.

The pages are committed so that they can be read on a git host, and tests check that they are
current.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.api.support import page as pod_support
from tests.docs import (
    annotation_reference,
    command_reference,
    grpc_reference,
    outside_program_reference,
)

REFERENCE = Path(__file__).parents[2] / "docs/reference"
PAGES: dict[str, Callable[[], str]] = {
    "commands.md": command_reference.commands_text,
    "programs.md": command_reference.programs_text,
    "grpc.md": grpc_reference.text,
    "annotations.md": annotation_reference.text,
    "outside-programs.md": outside_program_reference.text,
    "pod-support.md": pod_support.text,
}

if __name__ == "__main__":
    for name, generate in PAGES.items():
        (REFERENCE / name).write_text(generate())
