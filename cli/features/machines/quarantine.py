"""Keep a machine's damaged state where an operator can look at it, instead of deleting it."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

import click

from holdfast.cli.features.machines import layout, purge
from holdfast.system.files import atomic_files

QUARANTINE = layout.DATA / "set-aside"


def quarantine(*paths: Path, kept: Path | None = None) -> None:
    """Move those of the files and directories that exist to a new directory in QUARANTINE.

    `kept` is an entry of one of the directories, and stays where it is.
    """
    folder = QUARANTINE / time.strftime("%Y-%m-%dT%H%M%SZ", time.gmtime())
    for path in filter(Path.exists, paths):
        QUARANTINE.mkdir(mode=0o700, exist_ok=True)
        while (target := folder / path.relative_to("/")).exists():
            folder = folder.with_name(f"{folder.name}+")
        parts = purge.contents(path)  # A mount point cannot be moved, but its contents can.
        if kept and kept.parent == path and kept.exists():
            parts = [part for part in path.iterdir() if part.name not in (kept.name, "lost+found")]
        for part in parts:
            moved = target / part.relative_to(path)
            moved.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(part, moved)
            atomic_files.sync(moved.parent, part.parent)
        click.echo(f"{path} is kept as {target}", err=True)
