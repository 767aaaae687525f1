"""This program's release, and the data formats that it supports.

A single format number covers everything that is persisted or exchanged between releases: log
records, databases, backups, and what control nodes write into objects. The number only increases,
and `docs/decisions.md` describes each change. A cluster writes the highest format that all of its
control nodes support. Every program reads all formats from `FIRST` to `KNOWN`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

BASE_VERSION = "0.5.0"
"""The release that this source belongs to. A build's version adds the commit."""

FIRST = 1
"""The format of release 0.1.0."""
KNOWN = 12
"""The newest format that this program reads and writes."""


class Release(NamedTuple):
    """The release that a control node reports."""

    version: str
    format: int
    """The newest format that it supports."""


UNREPORTED = Release("0.1.0", FIRST)
"""The release assumed for a control node that reports none. Release 0.1.0 reported none."""


def exceeds_skew(version: str, other: str) -> bool:
    """Return whether two versions exceed the supported skew of one minor release.

    Returns False if either version does not start with MAJOR.MINOR.
    """
    matches = [re.match(r"(\d+)\.(\d+)", text) for text in (version, other)]
    (major, minor), (others_major, others_minor) = (
        map(int, match.groups()) if match else (0, 0) for match in matches
    )
    return all(matches) and (major != others_major or abs(minor - others_minor) > 1)


def is_supported(version: str, newest: str) -> bool:
    """Return whether a program works with control nodes of the version `newest`.

    All releases up to this one work together, and so do any two adjacent minor releases.
    """
    texts = (UNREPORTED.version, version, newest, BASE_VERSION)
    numbers = [[*map(int, re.findall(r"\d{1,9}", text)[:3])] for text in texts]
    return numbers == sorted(numbers) or not exceeds_skew(version, newest)


def incompatibility(other: Release, storage_format: int) -> str:
    """Return why the release `other` cannot read data in format number `storage_format`, or ""."""
    if other.format >= storage_format:
        return ""
    return (
        f"format {storage_format} is written here, and holdfast {other.version} knows formats up "
        f"to {other.format}: use a newer release"
    )
