"""Cluster IDs, and the rule that decides which of two clusters a client belongs to.

A cluster that is restored, recovered or migrated keeps the CA of the cluster it came from, so TLS
alone cannot tell the two apart. It gets a new ID that contains the time of its creation (a UUID of
version 7, RFC 9562), and each control node presents the ID in its certificate. A client remembers
the newest ID it has seen. After a restore, the client switches to the restored cluster, and never
returns to the cluster that was replaced.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

URI_PREFIX = "urn:holdfast:cluster:"
"""Precedes the ID in a subject alternative name of a control node's certificate."""

_RANDOM_BITS = 80
_VERSION_7 = re.compile(r"([0-9a-f]{8})-([0-9a-f]{4})-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}")


def successor_id(now_s: float, random_bits: int) -> str:
    """Return a new ID for a cluster that is created from another's data at Unix time `now_s`."""
    number = int(now_s * 1000) << _RANDOM_BITS | random_bits % (1 << _RANDOM_BITS)
    number = number & ~(0xF << 76) | 0x7 << 76  # version
    number = number & ~(0x3 << 62) | 0x2 << 62  # variant
    text = f"{number:032x}"
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


def is_replaced_by(cluster_id: str, other_id: str) -> bool:
    """Return whether the cluster `other_id` was created later than the cluster `cluster_id`.

    An ID that contains no time counts as the oldest. It belongs to a cluster that started empty, or
    that was restored by an earlier Holdfast release, which did not put the time into the ID.
    """
    return _created_ms(cluster_id) < _created_ms(other_id)


def from_alternative_names(names: Iterable[tuple[str, str]]) -> str:
    """Return the cluster ID among a certificate's subject alternative names.

    `names` are (type, value) pairs, as the `ssl` module lists them. The result is "" if the
    certificate has no ID.
    """
    uris = (value for kind, value in names if kind == "URI" and value.startswith(URI_PREFIX))
    return next(uris, "").removeprefix(URI_PREFIX)


def _created_ms(cluster_id: str) -> int:
    match = _VERSION_7.fullmatch(cluster_id)
    return int(match[1] + match[2], 16) if match else 0
