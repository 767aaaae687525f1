"""Claims that belong on one node, although no pod may use all of them at the moment.

The scheduler places their pods together, and a move or a standby keeps their volumes together. Pod
affinity could not do this, because it forgets the node when the last pod has gone.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping

ANNOTATION = "holdfast.dev/colocate-with"
"""On a claim: the comma-separated names of claims in its namespace, which may include its own."""
PEERS_MAX = 256
"""Further names are ignored."""


def peers(annotations: Mapping[str, str]) -> list[str]:
    """Return the names of the claims that a claim with these annotations shares a node with."""
    names = annotations.get(ANNOTATION, "").split(",", PEERS_MAX)[:PEERS_MAX]
    return [*filter(None, map(str.strip, names))]
