"""The commands that the README shows."""

from __future__ import annotations

import re

from tests.machines.namespaces import ROOT


def tour() -> list[str]:
    """Return the commands of the README's tour, in order."""
    text = (ROOT / "README.md").read_text()
    section = text.split("## A tour")[1].split("\n## ")[0]
    blocks = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    return [line for block in blocks for line in block.splitlines() if line.strip()]
