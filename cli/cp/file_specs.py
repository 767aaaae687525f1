"""Parse the `[[NAMESPACE/]POD:]FILE` arguments of `holdfast cp`, and validate archive paths.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
from typing import NamedTuple

import click


class FileSpec(NamedTuple):
    """The source or destination of a copy."""

    path: str
    pod: str = ""
    """Empty for a path on this machine."""
    namespace: str = ""
    """Empty for the command's namespace."""


def parse(text: str) -> FileSpec:
    """Parse one argument. One that starts with a slash or a dot is local even if it has a colon."""
    before, colon, path = text.partition(":")
    if not colon or before.startswith((".", "/")) or not before:
        return FileSpec(text)
    namespace, _, pod = before.rpartition("/")
    if not pod or "/" in namespace:
        raise click.UsageError(f'"{text}" is not POD:FILE or NAMESPACE/POD:FILE')
    if not path:
        raise click.UsageError(f'"{text}": the path is missing')
    return FileSpec(path, pod, namespace)


def means_contents(path: str) -> bool:
    """Return whether a source such as `uploads/.` stands for what is in a directory."""
    return posixpath.basename(path.rstrip("/")) in ("", ".", "..")


def relative_path(member: str, root: str) -> str | None:
    """Return an archive member's path relative to `root`, or None if it lies outside.

    `root` is the path that was requested from the container. The result is "" for the member that
    is `root` itself. A leading slash in `root` is ignored, because tar strips it from member names.
    """
    root = _clean(root)
    parts = [part for part in member.split("/") if part not in ("", ".")]
    if ".." in parts:
        return None
    name = "/".join(parts)
    if root == "":
        return name
    if name == root:
        return ""
    return name.removeprefix(f"{root}/") if name.startswith(f"{root}/") else None


def _clean(path: str) -> str:
    """Return the path as tar writes it to an archive."""
    clean = posixpath.normpath(path).lstrip("/")
    return "" if clean == "." else clean


def is_safe_link(target: str, depth: int) -> bool:
    """Return whether a symlink points inside the copied tree, given that its parents are not links.

    `target` is the link's text, and `depth` is the number of directories between the root of the
    copied tree and the link. `..` is allowed only at the start of `target`: after a name, it could
    escape through another link.
    """
    parts = [part for part in target.split("/") if part not in ("", ".")]
    levels_up = next((index for index, part in enumerate(parts) if part != ".."), len(parts))
    return not target.startswith("/") and ".." not in parts[levels_up:] and levels_up <= depth
