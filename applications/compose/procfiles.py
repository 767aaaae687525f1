"""Read a Procfile, which names the command of each process type of an application.

Source: Heroku's article "The Procfile".

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence

from holdfast.applications.compose.errors import invalid

WEB, RELEASE = "web", "release"
PROCESSES_MAX = 50

_LINE = re.compile(r"([A-Za-z0-9_-]+)[ \t]*:[ \t]*(\S.*)")
_SHELL = ["/bin/sh", "-c"]
_COMPOUND = re.compile(r"[;&|()`]|^(\w+=|(exec|cd|export|\.|source|set|if|for|while) )")


def parse(text: str) -> dict[str, list[str]]:
    """Return the command of each process type. Raises ApiError with the line."""
    processes: dict[str, list[str]] = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line or line.startswith("#"):
            continue
        if (match := _LINE.fullmatch(line)) is None:
            raise invalid(f"line {number}", "expected NAME: COMMAND, such as web: ./server")
        name = match[1].lower().replace("_", "-")
        if name in processes:
            raise invalid(f"line {number}", f"{name} is defined twice")
        if len(processes) == PROCESSES_MAX:
            raise invalid(f"line {number}", f"there are more than {PROCESSES_MAX} process types")
        # The compiler takes the shell away where it can. Another text here would replace pods.
        processes[name] = [*_SHELL, match[2] if _COMPOUND.search(match[2]) else f"exec {match[2]}"]
    return processes


def encode(processes: Mapping[str, Sequence[str]]) -> str:
    """Return the annotation that records the result of `parse`."""
    return json.dumps(processes, separators=(",", ":"), sort_keys=True)


def decode(text: str) -> dict[str, list[str]]:
    """Return the processes in the result of `encode`, or none if it is not one."""
    try:
        return {name: [*map(str, words)] for name, words in json.loads(text).items()}
    except (ValueError, TypeError, AttributeError, RecursionError):
        return {}
