"""Derives Ceph's keys from the pool's root secret.

The leader and the nodes with a monitor have that secret. The leader can therefore give any other
node exactly the keys that it needs, without storing them and without reaching Ceph.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import hmac
import struct

SECRET_BYTES = 32
USER_FIELD = "user"
"""The entry of a CSI request's `secrets` in which the leader names the attachment's user."""
_AES, _KEY_BYTES = 1, 16


def derive(root_secret: bytes, name: str) -> str:
    """Return the key of a Ceph user or of a disk's UID, as a keyring spells it."""
    secret = hmac.digest(root_secret, name.encode(), "sha256")[:_KEY_BYTES]
    header = struct.pack("<HQH", _AES, 0, _KEY_BYTES)  # The type, creation time and length.
    return base64.b64encode(header + secret).decode()


def attachment_user(volume_id: str, attachment_uid: str) -> str:
    """Return the Ceph user of one attachment, so that a late detach cannot affect the next."""
    return f"{volume_id}.{attachment_uid.replace('-', '')[-12:]}"
