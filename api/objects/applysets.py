"""The labels and annotations that tie the members of an ApplySet (KEP-3659) to its parent.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64

PART_OF = "applyset.kubernetes.io/part-of"
ID = "applyset.kubernetes.io/id"
NAMESPACES = "applyset.kubernetes.io/additional-namespaces"


def id_of(name: str, namespace: str, kind: str, group: str = "") -> str:
    """Return the ID of the set that has this parent."""
    import hashlib

    digest = hashlib.sha256(f"{name}.{namespace}.{kind}.{group}".encode()).digest()
    return f"applyset-{base64.urlsafe_b64encode(digest).decode().rstrip('=')}-v1"
