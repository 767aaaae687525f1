"""Derives Ceph's keys from the pool's root secret.

The leader and the nodes with a monitor have that secret. The leader can therefore give any other
node exactly the keys that it needs, without storing them and without reaching Ceph.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import hmac
import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import PoolKeyState

SECRET_BYTES = 32
USER_FIELD = "user"
"""The entry of a CSI request's `secrets` in which the leader names the attachment's user."""
CLAIM_FIELD = "claim"
"""The entry in which it names the volume's claim, as NAMESPACE/NAME."""
_AES, _KEY_BYTES = 1, 16


def derive(root_secret: bytes, name: str) -> str:
    """Return the key of a Ceph user or of a disk's UID, as a keyring spells it."""
    secret = hmac.digest(root_secret, name.encode(), "sha256")[:_KEY_BYTES]
    header = struct.pack("<HQH", _AES, 0, _KEY_BYTES)  # The type, creation time and length.
    return base64.b64encode(header + secret).decode()


def attachment_user(volume_id: str, attachment_uid: str) -> str:
    """Return the Ceph user of one attachment, so that a late detach cannot affect the next."""
    return f"{volume_id}.{attachment_uid.replace('-', '')[-12:]}"


def progress(state: PoolKeyState) -> tuple[int, int, int]:
    """Return a value that grows with each step of each rotation."""
    return state.generation, state.next_generation, len(state.switched_nodes)


def root_of(state: PoolKeyState, node: str) -> bytes:
    """Return the secret from which the keys of a node's own servers are derived."""
    return state.next_root if node in state.switched_nodes else state.root


def without_secrets(state: PoolKeyState) -> PoolKeyState:
    """Return a copy that only shows the progress."""
    return type(state)(
        generation=state.generation,
        next_generation=state.next_generation,
        switched_nodes=state.switched_nodes,
    )
