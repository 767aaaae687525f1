"""Compare a Raft test script's actual and expected output, ignoring log lines and blank lines.

The remaining lines must match exactly and in order. Output with no remaining lines counts as `ok`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Sequence

from holdfast.control.raft.errors import ProposalDroppedError, StepPeerNotFoundError

_LOG_LINE = re.compile(r"^\s*(DEBUG|INFO|WARN|ERROR|FATAL) ")

_ERRORS = {r"raft\b.* dropped": ProposalDroppedError, r"raft:.* peer .*": StepPeerNotFoundError}
"""Recognizes errors in the published scripts, so that their kind counts and not their wording."""


def _in_our_words(line: str) -> str:
    for pattern, kind in _ERRORS.items():
        line = re.sub(rf"^( *){pattern}$", rf"\1{kind()}", line)
    return line


def significant(lines: Iterable[str]) -> list[str]:
    """Return the lines that are compared."""
    filtered = [line for line in lines if line.strip() and not _LOG_LINE.match(line)]
    return filtered or ["ok"]


def difference(expected: Sequence[str], actual: Sequence[str], title: str) -> list[str]:
    """Return a unified diff of the significant lines, or an empty list if they are equal."""
    want, got = significant(map(_in_our_words, expected)), significant(actual)
    if want == got:
        return []
    return list(
        difflib.unified_diff(want, got, f"{title} expected", f"{title} actual", "", "", 3, "")
    )
