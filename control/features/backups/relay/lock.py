"""restic's shared lock, which keeps every prune away from a repository while data is added."""

from __future__ import annotations

import contextlib
import os
import socket
import threading
from collections.abc import Callable, Iterator
from datetime import datetime

from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.control.features.backups.relay.files import RepositoryFiles

RENEW_S = 60.0
SETTLE_S = 0.2
"""How long restic allows a new lock to become visible to others."""


class SharedRepositoryLock:
    """The methods raise ResticError or OSError."""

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
