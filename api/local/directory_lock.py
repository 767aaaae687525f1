"""Keeps two instances of a program from driving the same outside processes."""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from holdfast.api.errors import ApiError, Reason


@contextlib.contextmanager
def locked_by(program: str, directory: Path) -> Iterator[None]:
    """Create and lock the directory of `holdfast PROGRAM`. Raises ApiError or OSError."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            message = f"another `holdfast {program}` uses {directory}: stop it first"
            raise ApiError(Reason.CONFLICT, message) from None
        yield
    finally:
        os.close(descriptor)
