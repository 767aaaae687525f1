"""This program's release, and the releases and data formats that it works with.

Programs work together if they are at most one minor release apart, and none is older than
`OLDEST_VERSION`. Joins, the agents' streams and `holdfast upgrade` ask `why_too_old`.

A single format number covers everything that is persisted or exchanged between releases: log
records, databases, backups, and what control nodes write into objects. The number only increases,
and `docs/decisions.md` describes each change. A cluster writes the highest format that all of its
control nodes support. Every program reads all formats from `FIRST` to `KNOWN`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

BASE_VERSION = "0.6.0"
"""The release that this source belongs to. A build's version adds the commit."""
OLDEST_VERSION = "0.5.0"
"""The oldest release whose programs work with this one."""

FIRST = 1
"""The format of release 0.1.0."""
OLDEST_FORMAT = 13
"""The format of `OLDEST_VERSION`, which a cluster must write before a rolling upgrade."""
STORED_ENV_FILES = 14
"""The format from which releases have the values of env files in stored variables."""
VOLUME_FILLS = 14
"""The format from which every scheduler keeps pods with volume fills off older nodes."""
RUN_STATES = 14
"""The format from which a run state is written as one annotation."""
KNOWN = 14
"""The newest format that this program reads and writes."""


class Release(NamedTuple):
    """The release that a control node reports."""

    version: str
    format: int
    """The newest format that it supports."""


UNREPORTED = Release("0.1.0", FIRST)
"""The release assumed for a control node that reports none. Release 0.1.0 reported none."""


def _minor_release(version: str) -> tuple[int, int] | None:
    match = re.match(r"v?(\d{1,9})\.(\d{1,9})", version)
    return (int(match[1]), int(match[2])) if match else None


def exceeds_skew(version: str, other: str) -> bool:
    """Return whether two versions exceed the supported skew of one minor release.

    Returns False if either version does not start with MAJOR.MINOR.
    """
    first, second = _minor_release(version), _minor_release(other)
    if first is None or second is None:
        return False
    return first[0] != second[0] or abs(first[1] - second[1]) > 1


def why_too_old(subject: str, version: str) -> str:
    """Return why `subject`, such as "machine a", must be upgraded before it takes part, or "".

    A version that does not start with MAJOR.MINOR is unknown, and passes.
    """
    release, oldest = _minor_release(version), _minor_release(OLDEST_VERSION)
    if release is None or oldest is None or release >= oldest:
        return ""
    return (
        f"{subject} runs holdfast {version.removeprefix('v')[:64]}, which is no longer supported: "
        f"upgrade it to {OLDEST_VERSION} first"
    )


def why_no_deploy(storage_format: int) -> str:
    """Return why this program cannot deploy to a cluster that writes this format, or "".

    The previous release, to which that cluster can still return, would lose a deploy's variables.
    """
    if storage_format >= STORED_ENV_FILES:
        return ""
    return (
        f"the cluster writes data format {storage_format}, and a deploy of holdfast {BASE_VERSION}"
        f" needs {STORED_ENV_FILES}: upgrade the cluster and run `holdfast upgrade finish`, or use"
        " the earlier `holdfast` until then"
    )


def why_format_too_old(storage_format: int) -> str:
    """Return why a cluster that writes this format cannot start a rolling upgrade, or ""."""
    if storage_format >= OLDEST_FORMAT:
        return ""
    return (
        f"the cluster writes data format {storage_format}, but an upgrade needs {OLDEST_FORMAT}: "
        f"upgrade it to {OLDEST_VERSION} and run `holdfast upgrade finish` first"
    )


def incompatibility(other: Release, storage_format: int) -> str:
    """Return why the release `other` cannot read data in format number `storage_format`, or ""."""
    if other.format >= storage_format:
        return ""
    return (
        f"format {storage_format} is written here, and holdfast {other.version} knows formats up "
        f"to {other.format}: use a newer release"
    )
