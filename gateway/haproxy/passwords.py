"""Verifies passwords for the router's Basic authentication.

The router sends "HASH PASSWORD", both percent-encoded, and gets "yes" or "no". It caches correct
passwords. bcrypt and crypt hashes go to the system's libcrypt, which HAProxy itself depends on.
HAProxy does not check the hashes itself, because they are slow, and it knows only those of its
configuration.
"""

from __future__ import annotations

import base64
import contextlib
import ctypes
import hashlib
import hmac
import re
from typing import TYPE_CHECKING

from holdfast.gateway.haproxy.questions import serve_questions

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

_CRYPT_DATA_BYTES = 256 * 1024
"""More than `struct crypt_data` has in any C library."""
_CRYPT_HASH = re.compile(
    rb"\$2[abxy]\$(0\d|1[0-4])\$.*|\$[156]\$(rounds=\d{1,6}\$|(?!rounds=)).*|[./0-9A-Za-z]{13}"
)
"""The hashes for libcrypt, without those whose cost would occupy a thread for many seconds."""
_ALPHABET = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"


def verify_password(hashed: bytes, password: bytes) -> bool:
    """Return whether a password has a hash that htpasswd wrote. This may block for a second."""
    if hashed.startswith(b"{SHA}"):
        actual = b"{SHA}" + base64.b64encode(hashlib.sha1(password).digest())  # noqa: S324
    elif hashed.startswith(b"$apr1$"):
        actual = _apr1(password, hashed.split(b"$")[2][:8])
    elif _CRYPT_HASH.fullmatch(hashed) and b"\0" not in password:
        actual = _crypt(password, hashed)
    else:
        return False
    return hmac.compare_digest(actual, hashed)


@contextlib.asynccontextmanager
async def serve_passwords(path: Path) -> AsyncIterator[None]:
    """Answer the router on a Unix socket. The directory's mode decides who can reach it."""
    async with serve_questions(path, _answer):
        yield


def _answer(words: list[bytes]) -> str:
    hashed, password = words
    return "yes" if verify_password(hashed, password) else "no"


def _crypt(password: bytes, hashed: bytes) -> bytes:
    try:
        library = ctypes.CDLL("libcrypt.so.1")
    except OSError:
        library = ctypes.CDLL("libcrypt.so.2")
    library.crypt_r.restype = ctypes.c_char_p
    scratch = ctypes.create_string_buffer(_CRYPT_DATA_BYTES)
    return library.crypt_r(password, hashed, scratch) or b""


def _apr1(password: bytes, salt: bytes) -> bytes:
    """Return Apache's variant of the MD5 crypt hash."""

    def md5(*parts: bytes) -> bytes:
        return hashlib.md5(b"".join(parts)).digest()  # noqa: S324

    length = len(password)
    filler = (md5(password, salt, password) * (length // 16 + 1))[:length]
    bits = [b"\0" if length >> bit & 1 else password[:1] for bit in range(length.bit_length())]
    state = md5(password, b"$apr1$", salt, filler, *bits)
    for step in range(1000):
        first, last = (password, state) if step % 2 else (state, password)
        state = md5(first, salt if step % 3 else b"", password if step % 7 else b"", last)
    order = (11, 4, 10, 5, 3, 9, 15, 2, 8, 14, 1, 7, 13, 0, 6, 12)
    number = int.from_bytes(bytes(state[index] for index in order))
    text = bytes(_ALPHABET[number >> 6 * index & 63] for index in range(22))
    return b"$apr1$" + salt + b"$" + text
