"""The files of a restic repository, opened with its master key, and its shared lock."""

from __future__ import annotations

import contextlib
import os
import re
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any

from holdfast.api.features.backups.restic import failures
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.control.features.backups.relay import encoding
from holdfast.control.features.backups.relay.encoding import ResticKey

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess
    from holdfast.control.features.backups.relay.backend import RepositoryBackend

KEYS_MAX = 20
"""The most key files that are tried, as in restic."""
_FILE_NAME = re.compile(r"[0-9a-f]{64}")
RENEW_S = 60.0
SETTLE_S = 0.2
"""How long restic allows a new lock to become visible to others."""


class RepositoryFiles:
    """The methods raise ResticError or OSError. `known_key` is tried before the password."""

    def __init__(
        self, backend: RepositoryBackend, access: RepositoryAccess, known_key: bytes = b""
    ) -> None:
        self.backend = backend
        self._url = access.url
        self.key, self.config = self._open(access.password, known_key)
        self.version: int = self.config["version"]
        if self.version not in (1, 2):
            raise self.error(ResticCause.OTHER, f"its format {self.version} is not supported")

    def error(self, cause: ResticCause, detail: str = "") -> ResticError:
        """Return an error that names this repository."""
        return failures.describe(cause, self._url, detail)

    def names(self, directory: str) -> list[str]:
        """Return the names of the complete files in a directory."""
        return sorted(filter(_FILE_NAME.fullmatch, self.backend.names(directory)))

    def load(self, directory: str, name: str) -> dict[str, Any]:
        """Return the document in an index, lock or snapshot file. Raises FileNotFoundError."""
        try:
            return encoding.decode_document(self.key, self.backend.load(f"{directory}/{name}"))
        except ValueError as error:
            raise self.error(ResticCause.DAMAGED, f"{directory}/{name}: {error}") from None

    def save(self, directory: str, document: Mapping[str, Any]) -> str:
        """Create an index, lock or snapshot file, and return its name."""
        data = encoding.encode_document(self.key, document, self.version)
        name = encoding.file_name(data)
        self.backend.save(f"{directory}/{name}", data)
        return name

    def _open(self, password: str, known_key: bytes) -> tuple[ResticKey, dict[str, Any]]:
        try:
            config = self.backend.load("config")
        except FileNotFoundError:
            raise self.error(ResticCause.NO_REPOSITORY) from None
        for key in self._keys(password, known_key):
            with contextlib.suppress(ValueError):
                return key, encoding.decode_document(key, config)
        raise self.error(ResticCause.WRONG_PASSWORD)

    def _keys(self, password: str, known_key: bytes) -> Iterator[ResticKey]:
        if known_key:
            yield ResticKey(known_key)
        for name in self.names("keys")[:KEYS_MAX]:
            with contextlib.suppress(ValueError):
                yield encoding.decode_key_file(self.backend.load(f"keys/{name}"), password)


class SharedRepositoryLock:
    """Keeps every prune away while data is added. The methods raise ResticError or OSError."""

    def __init__(self, files: RepositoryFiles, clock: Callable[[], datetime]) -> None:
        self._clock = clock
        self._files = files
        self._name = ""
        self._renewing = threading.RLock()
        self._released = threading.Event()

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """Hold and renew the lock. The cause is LOCKED if somebody has an exclusive one."""
        self._require_no_exclusive_lock()
        self._name = self._create()
        renewal = threading.Thread(target=self._renew)
        renewal.start()
        try:
            self._released.wait(SETTLE_S)
            self._require_no_exclusive_lock()
            yield
        finally:
            self._released.set()
            renewal.join()
            with contextlib.suppress(OSError):
                self._files.backend.remove(f"locks/{self._name}")

    def confirm(self) -> None:
        """Raise if somebody has removed the lock, because a prune may have run since."""
        with self._renewing:
            try:
                self._files.backend.load(f"locks/{self._name}")
            except FileNotFoundError:
                raise self._files.error(ResticCause.CHANGED) from None

    def _create(self) -> str:
        holder = {"hostname": socket.gethostname(), "username": "holdfast", "pid": os.getpid()}
        return self._files.save("locks", {"time": self._clock(), "exclusive": False, **holder})

    def _renew(self) -> None:
        while not self._released.wait(RENEW_S):
            with self._renewing, contextlib.suppress(OSError, ResticError):
                self.confirm()
                previous, self._name = self._name, self._create()
                self._files.backend.remove(f"locks/{previous}")

    def _require_no_exclusive_lock(self) -> None:
        for name in self._files.names("locks"):
            try:
                lock = self._files.load("locks", name)
            except (FileNotFoundError, ResticError):  # It was released, or never written whole.
                continue
            if lock.get("exclusive"):
                raise self._files.error(ResticCause.LOCKED)
