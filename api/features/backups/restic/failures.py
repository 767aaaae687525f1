"""Turns what a failed restic printed into a cause and one sentence.

restic 0.14 exits with 1 for nearly every failure, so the cause comes from its messages.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
import signal
from collections.abc import Sequence
from enum import StrEnum

from holdfast.api.errors import ApiError, Reason

DETAIL_CHARACTERS_MAX = 300
OPENING_DELAY_MAX_S = 3.0
RETRY_DELAY_MAX_S = 45.0


class ResticCause(StrEnum):
    """Why restic failed. The values are suitable as the reasons of conditions and Events."""

    NOT_INSTALLED = "ResticNotInstalled"
    WRONG_PASSWORD = "WrongPassword"  # noqa: S105
    ACCESS_DENIED = "AccessDenied"
    UNREACHABLE = "RepositoryUnreachable"
    NO_REPOSITORY = "RepositoryNotFound"
    EXISTS = "RepositoryExists"
    FULL = "RepositoryFull"
    LOCKED = "RepositoryLocked"
    NO_SNAPSHOT = "SnapshotNotFound"
    DAMAGED = "RepositoryDamaged"
    READ_ONLY = "RepositoryReadOnly"
    OTHER = "ResticFailed"
    CHANGED = "RepositoryChanged"


class ResticError(Exception):
    """A failure of restic. `message` is one sentence, and never contains credentials."""

    def __init__(self, cause: ResticCause, message: str) -> None:
        super().__init__(message)
        self.cause = cause
        self.message = message

    def to_api_error(self) -> ApiError:
        """Return the error for a caller. Its reason is CONFLICT if another program interfered."""
        is_conflict = self.cause in (ResticCause.LOCKED, ResticCause.CHANGED)
        return ApiError(Reason.CONFLICT if is_conflict else Reason.INTERNAL, self.message)


_CAUSES = tuple(
    (cause, re.compile(pattern, re.IGNORECASE), sentence)
    for cause, pattern, sentence in (
        (
            ResticCause.WRONG_PASSWORD,
            r"wrong password or no key found",
            "the password does not open the repository {url}",
        ),
        (
            ResticCause.FULL,
            r"no space left on device|quota exceeded|storage backend has reached|no writable volume"
            r"|no free volume|insufficient storage|no space",
            "the repository {url} is full",
        ),
        (
            ResticCause.EXISTS,
            r"config file already exists|config already initialized|already contains (keys|snap)",
            "the repository {url} already exists",
        ),
        (
            ResticCause.LOCKED,
            r"repository is already locked",
            "the repository {url} is locked by another restic process",
        ),
        (
            ResticCause.ACCESS_DENIED,
            r"access denied|permission denied|access key id|signature we calculated"
            r"|token has expired|token is malformed|security token"
            r"|host key verification failed|read-only file system|invalid format|libcrypto",
            "access to the repository {url} is denied: {detail}",
        ),
        (
            ResticCause.UNREACHABLE,
            r"connection (refused|reset|timed out|lost|closed)|no such host|i/o timeout|x509:"
            r"|no route to host|network is unreachable|could not resolve|server misbehaving"
            r"|unable to start the sftp session|tls handshake|http response to https|dial tcp",
            "cannot reach the repository {url}: {detail}",
        ),
        (
            ResticCause.NO_REPOSITORY,
            r"(unable to open config file|<config/\w*>).*(no such file|not exist)"
            r"|repository does not exist",
            "there is no restic repository at {url}",
        ),
        (
            ResticCause.NO_SNAPSHOT,
            r"no matching id found|(<snapshot/\w+>|/snapshots/\w+).*(no such file|not exist)",
            "the repository {url} no longer has the snapshot",
        ),
        (
            ResticCause.DAMAGED,
            r"ciphertext verification failed|invalid data|hash (does not match|mismatch)|wrong hash"
            r"|not found in (repository|index)|repository contains errors|unknown blob|is damaged"
            r"|nonce is invalid|decrypting blob"
            r"|(<(data|index)/\w+>|streampack).*(no such file|not exist|eof|too short)",
            "the repository {url} is damaged: {detail}",
        ),
    )
)
_SENTENCES = {cause: sentence for cause, _, sentence in _CAUSES} | {
    ResticCause.CHANGED: "the repository {url} was pruned or unlocked while it was in use",
    ResticCause.OTHER: "cannot use the repository {url}: {detail}",
}
_PERMANENT = (ResticCause.FULL, ResticCause.ACCESS_DENIED, ResticCause.NO_REPOSITORY)
_MISSING_FILE = re.compile(r"Load\(<(data|index)/.*(no such file|not exist)")
_RETRY = re.compile(
    r"returned error, retrying after ((?P<minutes>\d+)m(?!s))?((?P<seconds>[\d.]+)s)?"
)


def explain(url: str, lines: Sequence[str], exit_code: int = 1) -> ResticError:
    """Return the error for the lines that restic wrote to its standard error.

    A negative `exit_code` is the signal that ended restic, as in `subprocess`.
    """
    if exit_code == -signal.SIGKILL:
        message = f"restic was killed while using the repository {url}, perhaps for lack of memory"
        return ResticError(ResticCause.OTHER, message)
    texts = [text for line in lines if (text := _text_of(line))]
    for cause, pattern, sentence in _CAUSES:
        if matching := [text for text in texts if pattern.search(text)]:
            return ResticError(cause, sentence.format(url=url, detail=_shorten(matching[0])))
    fatal = [text for text in texts if text.startswith("Fatal:")] or texts
    detail = _shorten(fatal[-1]) if fatal else "it gave no reason"
    return ResticError(ResticCause.OTHER, f"restic failed on the repository {url}: {detail}")


def describe(cause: ResticCause, url: str, detail: str = "") -> ResticError:
    """Return the error for a cause that is already known."""
    return ResticError(cause, _SENTENCES[cause].format(url=url, detail=_shorten(detail)))


def explain_os_error(url: str, error: OSError) -> ResticError:
    """Return the error for a failure of the storage, whose messages restic would only pass on."""
    detail = error.strerror or str(error)
    cause = explain(url, [detail]).cause
    if cause is ResticCause.OTHER and isinstance(error, ConnectionError):
        cause = ResticCause.UNREACHABLE
    return describe(cause, url, detail)


def is_hopeless_retry(line: str) -> bool:
    """Return whether restic announces a retry that is not worth waiting for.

    It would otherwise go on for a minute, and from version 0.17 on for a quarter of an hour. The
    delay doubles with each retry, so it tells for how long the request has been failing.
    """
    retry = _RETRY.search(line)
    if retry is None:
        return False
    delay_s = 60 * int(retry["minutes"] or 0) + float(retry["seconds"] or 0)
    is_brief = "(<config/" in line or _MISSING_FILE.search(line)
    delay_max_s = OPENING_DELAY_MAX_S if is_brief else RETRY_DELAY_MAX_S
    return delay_s > delay_max_s or explain("", [line]).cause in _PERMANENT


def _text_of(line: str) -> str:
    """Return a line's message. From version 0.17 on, restic reports fatal errors in JSON."""
    if line.startswith('{"message_type":"exit_error"'):
        try:
            return " ".join(str(json.loads(line)["message"]).split())
        except (ValueError, KeyError):
            return line
    # The errors about single files name them, and a user's file name must not select a cause.
    return "" if line.startswith('{"message_type":"error"') else line.strip()


def _shorten(text: str) -> str:
    """Return the end of a message, where Go programs put the root cause."""
    text = re.sub(r"^(Fatal: |subprocess ssh: |.* returned error, retrying after \S+ )", "", text)
    text = "".join(character if character.isprintable() else " " for character in text).strip()
    return text if len(text) <= DETAIL_CHARACTERS_MAX else "..." + text[-DETAIL_CHARACTERS_MAX:]
