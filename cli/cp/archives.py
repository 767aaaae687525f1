"""Pack local files into a tar stream, and safely unpack a stream from a container.

A container's stream is untrusted. Symlinks are created last, so that nothing is written through
them, and only if they point inside the copied tree.
"""

from __future__ import annotations

import shutil
import stat
import tarfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import IO

from holdfast.cli.cp import file_specs

Warn = Callable[[str], None]


def pack(entries: Mapping[str, Path], stream: IO[bytes], *, preserve: bool) -> None:
    """Write files and directories to a tar stream, under their keys. Raises OSError.

    With `preserve`, the archive keeps owners and modes.
    """

    def adjust_member(info: tarfile.TarInfo) -> tarfile.TarInfo:
        if not preserve:
            info.uid = info.gid = 0
            info.uname = info.gname = ""
            info.mode = 0o755 if info.isdir() or info.mode & stat.S_IXUSR else 0o644
        return info

    # The GNU format supports long names, and busybox can read it.
    with tarfile.open(fileobj=stream, mode="w|", format=tarfile.GNU_FORMAT) as archive:
        for name, source in entries.items():
            archive.add(source, name, filter=adjust_member)


def unpack(stream: IO[bytes], root: str, target: Path, warn: Warn) -> int:
    """Unpack a tar stream to `target` and return the number of entries written.

    `root` is the path that was requested from the container. A single file goes inside `target` if
    that is a directory. Raises OSError and tarfile.TarError.
    """
    links: list[tuple[Path, str]] = []
    link_targets: dict[str, str] = {}
    written: dict[str, Path] = {}
    with tarfile.open(fileobj=stream, mode="r|") as archive:
        for member in archive:
            relative = file_specs.relative_path(member.name, root)
            if relative is None:
                warn(f"{member.name!r} is outside the copied path: skipped")
                continue
            path = target / relative
            if not relative and not member.isdir() and target.is_dir():
                path = target / Path(member.name).name
            if member.islnk() and member.linkname in link_targets:
                # A hard link to a symlink is another symlink, which is checked at its own depth.
                member.type, member.linkname = tarfile.SYMTYPE, link_targets[member.linkname]
            if member.issym():
                link_targets[member.name] = member.linkname
                if file_specs.is_safe_link(member.linkname, relative.count("/")):
                    links.append((path, member.linkname))
                else:
                    warn(f"{member.name!r} points outside, to {member.linkname!r}: skipped")
                    continue
            elif not _write(archive, member, path, written):
                warn(f"{member.name!r} is not a file, directory or link: skipped")
                continue
            written[member.name] = path
    for path, _ in links:
        path.parent.mkdir(parents=True, exist_ok=True)
    for path, link_target in links:
        if not path.is_symlink() and path.is_dir():
            warn(f"{str(path)!r} is a local directory but a remote link: skipped")
            continue
        path.unlink(missing_ok=True)
        path.symlink_to(link_target)
    return len(written)


def _write(
    archive: tarfile.TarFile, member: tarfile.TarInfo, path: Path, extracted_paths: dict[str, Path]
) -> bool:
    """Write a file, directory or hard link. Return False if the entry was not written.

    `extracted_paths` maps the names of earlier entries to their local paths, for resolving hard
    links.
    """
    if member.isdir():
        path.mkdir(parents=True, exist_ok=True)
        return True
    linked_file = extracted_paths.get(member.linkname) if member.islnk() else None
    content = archive.extractfile(member) if member.isreg() else None
    if linked_file is None and content is None:
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    if linked_file is not None:  # A hard link becomes a copy.
        shutil.copyfile(linked_file, path)
    elif content is not None:
        with path.open("wb") as output:
            shutil.copyfileobj(content, output)
    path.chmod(member.mode & 0o777 | stat.S_IWUSR)
    return True
