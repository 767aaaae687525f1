"""Encrypt and decrypt stored values with AES-256-GCM, bound to their storage key.

    marker (2 bytes) | data key number (u32) | salt (16 bytes) | counter (u64) | ciphertext and tag

No nonce is used twice with the same key, even after a restore or on another control node. Each
process picks a random salt, derives its own key from the data key and that salt, and uses the count
of its encryptions as the nonce. Key number 0 is the root key, which encrypts only data keys.

A parameter of type `Key` is the storage key of a value, not a cryptographic key.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import struct
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from holdfast.control.store.commands import LARGE_VALUE_BYTES, Key, ReloadableValue
from holdfast.control.store.engine import FatalStoreError

SECRET = frozenset(("secrets", "placedobjects.holdfast.dev", "~signingkeys"))
"""The resources whose values are encrypted. A "~" prefix marks an internal resource.

Join tokens are not listed, because they are stored as hashes.
"""
KEYS = "~encryptionkeys"
"""The internal resource that holds the data keys, named by their numbers."""
KEY_BYTES = 32
SALT_BYTES = 16
DERIVED_MAX = 1024
"""The size of the derived key cache.

There is one derived key for each data key and each process that has encrypted values with it.
"""
_MARK = b"\0E"
"""The ciphertext marker. No protobuf message or PEM text starts with it."""
_HEAD = struct.Struct(f"<2sI{SALT_BYTES}sQ")
_ROOT = 0


def derive_root_key(ca_key: ec.EllipticCurvePrivateKey) -> bytes:
    """Derive the cluster's root key from the CA's private key."""
    number = ca_key.private_numbers().private_value
    return _derive(number.to_bytes(KEY_BYTES, "big"), b"", b"holdfast encryption at rest")


def key_number(value: bytes) -> int:
    """Return the number of the key that encrypts a value: 0 for plaintext and for the root key."""
    return int(_HEAD.unpack_from(value)[1]) if value.startswith(_MARK) else 0


class Cipher:
    """The encryption state of one process.

    `newest` is the number of the data key in use. While it is 0, there is no data key yet and
    values are stored as plaintext.
    """

    def __init__(self, root: bytes, salt: bytes) -> None:
        """Create the cipher. `salt` is SALT_BYTES random bytes that no other process has used."""
        self._keys = {_ROOT: root}
        self._roots: Sequence[bytes] = (root,)
        self._salt = salt
        self._count = 0
        self._derived: OrderedDict[tuple[int, bytes], AESGCM] = OrderedDict()
        self.newest = _ROOT

    def set_roots(self, current: bytes, known: Iterable[bytes]) -> None:
        """Wrap new data keys with `current`, and unwrap stored ones with any of `known`."""
        self._keys[_ROOT], self._roots = current, tuple(known)
        self._derived.clear()

    def is_wrapped_by_current_root(self, name: str, value: bytes) -> bool:
        """Return whether the root key that wraps new data keys has wrapped this row of KEYS."""
        return _unwrap(name, value, (self._keys[_ROOT],)) is not None

    def load_key(self, name: str, value: bytes | None) -> None:
        """Load the data key from a row of KEYS, or drop it if `value` is None.

        Raises FatalStoreError if the root key cannot decrypt it.
        """
        number = int(name)
        if value is None:
            self._keys.pop(number, None)
        else:
            data_key = _unwrap(name, value, self._roots)
            self._keys[number] = data_key or self.decrypt(Key(KEYS, "", name), value)
        self.newest = max(self._keys)

    def wrap_key(self, number: int, data_key: bytes) -> bytes:
        """Encrypt a new data key with the root key, for storage."""
        return self._encrypt(_ROOT, Key(KEYS, "", str(number)), data_key)

    def encrypt(self, key: Key, value: bytes) -> bytes:
        """Return the bytes to store for `value` at `key`."""
        return self._encrypt(self.newest, key, value) if self.newest else value

    def _encrypt(self, number: int, key: Key, value: bytes) -> bytes:
        self._count += 1
        head = _HEAD.pack(_MARK, number, self._salt, self._count)
        sealed = self._aead(number, self._salt).encrypt(
            _nonce(self._count), value, _associated_data(key)
        )
        return head + sealed

    def decrypt(self, key: Key, value: bytes) -> bytes:
        """Decrypt the value stored at `key`. Plaintext is returned unchanged.

        Raises FatalStoreError if the data key is missing or the value fails authentication.
        """
        if not value.startswith(_MARK):
            return value
        number = key_number(value)
        key_path = "/".join(part for part in key if part)
        if number not in self._keys:
            raise FatalStoreError(
                f"{key_path} is encrypted by key {number}, which the store does not have: restore "
                "it from a backup"
            )
        try:
            return self._decryption(key, value)()
        except InvalidTag:
            reason = "is damaged: restore the store from a backup"
            if number == _ROOT:
                reason = (
                    "was encrypted with the key of a different CA: put authority/ca.key and ca.pem "
                    "of this cluster back into the data directory"
                )
            raise FatalStoreError(f"{key_path} {reason}") from None

    def decrypt_reloadable(self, key: Key, value: bytes) -> bytes:
        """Like `decrypt`, but a large result is a ReloadableValue."""
        plain = self.decrypt(key, value)
        if plain is value or len(plain) <= LARGE_VALUE_BYTES:
            return plain
        reloadable = ReloadableValue(plain)
        reloadable.reload = self._decryption(key, value)
        return reloadable

    def _decryption(self, key: Key, value: bytes) -> Callable[[], bytes]:
        _, number, salt, count = _HEAD.unpack_from(value)
        decrypt, sealed = self._aead(number, salt).decrypt, memoryview(value)[_HEAD.size :]
        return partial(decrypt, _nonce(count), sealed, _associated_data(key))

    def _aead(self, number: int, salt: bytes) -> AESGCM:
        cipher = self._derived.get((number, salt))
        if cipher is None:
            if len(self._derived) >= DERIVED_MAX:
                self._derived.popitem(last=False)
            cipher = _new_aead(self._keys[number], salt)
            self._derived[number, salt] = cipher
        return cipher


def _unwrap(name: str, value: bytes, roots: Iterable[bytes]) -> bytes | None:
    """Return the data key in a row of KEYS, or None if none of the root keys decrypts it."""
    for root in roots:
        with contextlib.suppress(InvalidTag, struct.error):
            _, _, salt, count = _HEAD.unpack_from(value)
            associated = _associated_data(Key(KEYS, "", name))
            return _new_aead(root, salt).decrypt(_nonce(count), value[_HEAD.size :], associated)
    return None


def _new_aead(key: bytes, salt: bytes) -> AESGCM:
    return AESGCM(_derive(key, salt, b"holdfast values"))


def _derive(key: bytes, salt: bytes, purpose: bytes) -> bytes:
    return HKDF(hashes.SHA256(), KEY_BYTES, salt, purpose).derive(key)


def _nonce(count: int) -> bytes:
    return count.to_bytes(12, "big")


def _associated_data(key: Key) -> bytes:
    """Return the associated data, so that ciphertext moved to another key fails to decrypt."""
    return "\0".join(key).encode()
