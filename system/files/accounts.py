"""Resolve a user such as "postgres" or "1000:audio" in a container's accounts, as Docker does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

ID_MAX = 2**31 - 1
GROUPS_MAX = 65536


class UserIds(NamedTuple):
    """The IDs of a process."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()
    """The supplementary groups."""


class UserDatabase(NamedTuple):
    """The texts of /etc/passwd and /etc/group."""

    passwd: str = ""
    groups: str = ""

    def find(self, wanted: str) -> UserIds | None:
        """Return the IDs for USER or USER:GROUP, or None if a name is unknown.

        A user has supplementary groups only if no group is named.
        """
        user, _, group = wanted.partition(":")
        user = user or "0"
        found = (row for row in _rows(self.passwd) if user in (row[0], row[2]))
        name, _, uid, gid = next(found, ["", "", user, "0"])
        if is_id(group):
            gid = group
        elif group:
            gid = next((row[2] for row in _rows(self.groups) if row[0] == group), "")
        if not (is_id(uid) and is_id(gid)):
            return None
        joined = [
            int(row[2])
            for row in _rows(self.groups)
            if name and not group and name in row[3].split(",") and is_id(row[2])
        ]
        return UserIds(int(uid), int(gid), tuple(joined[:GROUPS_MAX]))


def is_id(text: str) -> bool:
    """Return whether a text is a number that a user or a group can have."""
    return bool(re.fullmatch("[0-9]{1,10}", text)) and int(text) <= ID_MAX


def _rows(text: str) -> list[list[str]]:
    return [[*line.split(":"), "", "", ""][:4] for line in text.splitlines()]
