"""The pod template hash, which names a Deployment's ReplicaSets.

The hash must be stable across processes and restarts, so it is computed from the deterministic
bytes of the normalized template (see `codec.normalize`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

HASH_LABEL = "pod-template-hash"
LENGTH = 10
_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"  # no vowels, so it never spells a word


def hash(template: core.PodTemplateSpec, collision_count: int = 0) -> str:  # noqa: A001
    """Return the ten-character hash of a normalized template, which must not have `HASH_LABEL` yet.

    `collision_count` is the Deployment's `status.collisionCount`. It changes the hash when another
    ReplicaSet already has the name.
    """
    import hashlib

    digest = hashlib.sha256(template.SerializeToString(deterministic=True))
    if collision_count:
        digest.update(b"#%d" % collision_count)
    number = int.from_bytes(digest.digest()[:8])
    letters = []
    for _ in range(LENGTH):
        number, index = divmod(number, len(_ALPHABET))
        letters.append(_ALPHABET[index])
    return "".join(letters)
