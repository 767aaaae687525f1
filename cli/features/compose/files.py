"""The file system of this machine, for the pure loader and converter."""

from __future__ import annotations

import os
import stat
import sys
from pathlib import Path

from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.loader import COPY_BYTES_MAX, STDIN, BoundFile

FILE_BYTES_MAX = 1 << 20
SNAPSHOT_ENTRIES_MAX = 200


class LocalFiles:
    """A `ProjectFiles` that reads real files."""

    def __init__(self) -> None:
        self._read: list[Path] = []

    def env_files(self) -> list[Path]:
        """Return the files that were read and are not Compose files. Call it after loading."""
        return [path for path in self._read if path.suffix not in (".yaml", ".yml", ".json")]

    def is_file(self, path: str) -> bool:
        """Return whether something other than a directory exists at `path`."""
        return os.path.exists(path) and not os.path.isdir(path)  # noqa: PTH110, PTH112

    def read(self, path: str) -> bytes:
        """Return the contents of a file, or of standard input for `STDIN`. Raises ApiError."""
        try:
            if path == STDIN:
                data = sys.stdin.buffer.read(FILE_BYTES_MAX + 1)
            else:
                self._read.append(Path(path))
                with Path(path).open("rb") as file:
                    data = file.read(FILE_BYTES_MAX + 1)
        except (OSError, ValueError) as error:
            raise invalid("", f"cannot read {path}: {getattr(error, 'strerror', error)}") from None
        if len(data) > FILE_BYTES_MAX:
            raise invalid("", f"{path} is larger than {FILE_BYTES_MAX >> 20} MiB")
        return data

    def snapshot(self, path: str) -> dict[str, BoundFile] | None:
        """Return the files at or below `path`, as `ProjectFiles.snapshot` describes.

        Symbolic links are not followed, because they could copy any file into the cluster.
        """
        root = Path(path)
        files: dict[str, BoundFile] = {}
        pending, entries, size_bytes = [root], 0, 0
        try:
            while pending:
                entry = pending.pop()
                status = entry.lstat()
                entries, is_directory = entries + 1, stat.S_ISDIR(status.st_mode)
                size_bytes += 0 if is_directory else status.st_size
                if entries > SNAPSHOT_ENTRIES_MAX or size_bytes > COPY_BYTES_MAX:
                    return None
                if is_directory:
                    pending += [child for child in entry.iterdir() if child.name != ".git"]
                elif stat.S_ISREG(status.st_mode):
                    name = "" if entry == root else str(entry.relative_to(root))
                    files[name] = BoundFile(entry.read_bytes(), bool(status.st_mode & 0o100))
                else:
                    return None
        except FileNotFoundError:
            return {} if entries == 0 else None
        except (OSError, ValueError):
            return None
        return files
