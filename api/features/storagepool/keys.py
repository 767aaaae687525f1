"""Derives Ceph's keys from the pool's root secret.

The leader and the nodes with a monitor have that secret. The leader can therefore give any other
node exactly the keys that it needs, without storing them and without reaching Ceph.

A secret also says which cipher the keys of the servers and of the administrator have, so that the
two change together. Ceph has had only `aes`, which has a flaw (CVE-2025-30156), until 19.2.6 and
20.2.4 added `aes256k`. The keys of volumes stay `aes`, which is all that Linux knows before 7.0.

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
AES, AES256K = "aes", "aes256k"
_TYPE_AND_BYTES = {AES: (1, 16), AES256K: (2, 32)}


def with_aes256k(root_secret: bytes) -> bytes:
    """Return the variant of a secret whose keys have that cipher."""
    return root_secret[:SECRET_BYTES] + AES256K.encode()


def cipher_of(root_secret: bytes) -> str:
    """Return the cipher of the servers' keys and tickets."""
    return AES256K if root_secret == with_aes256k(root_secret) else AES


def derive(root_secret: bytes, name: str) -> str:
    """Return the key of a server, a disk's UID or the administrator, as a keyring spells it."""
    return _derive(root_secret, name, cipher_of(root_secret))


def derive_for_attachment(root_secret: bytes, user: str) -> str:
    """Return the key of an `attachment_user`."""
    return _derive(root_secret, user, AES)


def _derive(root_secret: bytes, name: str, cipher: str) -> str:
    key_type, key_bytes = _TYPE_AND_BYTES[cipher]
    secret = hmac.digest(root_secret, name.encode(), "sha256")[:key_bytes]
    header = struct.pack("<HQH", key_type, 0, key_bytes)  # The second is the creation time.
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
