"""Give disks that an earlier run has installed the source of this checkout, and its units."""

from __future__ import annotations

import importlib.util
import py_compile
import shutil
import subprocess
from pathlib import Path

from bundle import ROOT
from bundle.package.layers import SITE_PACKAGES

_RELEASES = ("opt/holdfast/current", "usr/lib/holdfast")
"""After `leave`, the commands `init` and `join` install the package's copy again."""
_COMPARE = (
    *("rsync", "--dry-run", "--recursive", "--copy-links", "--checksum", "--delete"),
    *("--exclude=__pycache__", "--exclude=*.pyi", "--exclude=.*", "--out-format=%o %n"),
)
_WRITE_UNITS = """
from holdfast.cli.features.machines import host_files, layout, settings, units
machine = settings.load()
files = {layout.UNITS / name: text for name, text in units.outdated(machine).items()}
for path, text in (files | host_files.outdated(machine)).items():
    if text and path != layout.SETTINGS_COPY:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
"""


class SourceUpdate:
    """What differs between the checkout and the package in an image. `staging` gets a copy."""

    def __init__(self, image: Path, staging: Path) -> None:
        self._staging = staging
        self._deleted: list[str] = []
        installed = image / _RELEASES[1] / SITE_PACKAGES / "holdfast"
        listed = subprocess.check_output([*_COMPARE, f"{ROOT}/holdfast/", installed], text=True)
        staging.mkdir()
        for operation, name in (line.split(" ", 1) for line in listed.splitlines()):
            if name.endswith("/"):
                continue
            if operation == "send":
                self._stage(name)
            else:
                self._deleted.append(name)

    def apply(self, root: Path) -> None:
        """Update the machine that has this root directory, and is not running."""
        is_member = (root / _RELEASES[0]).exists()
        for release in _RELEASES if is_member else _RELEASES[1:]:
            target = root / release / SITE_PACKAGES / "holdfast"
            shutil.copytree(self._staging, target, dirs_exist_ok=True)
            for name in self._deleted:
                (target / name).unlink()
        if is_member and (self._staging / "cli/features/machines").exists():
            python = f"/{_RELEASES[0]}/bin/python3"
            subprocess.run(["chroot", root, python, "-c", _WRITE_UNITS], check=True)

    def _stage(self, name: str) -> None:
        (copy := self._staging / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / "holdfast" / name, copy)
        if copy.suffix == ".py":  # The units cannot write their own bytecode.
            compiled = importlib.util.cache_from_source(str(copy))
            mode = py_compile.PycInvalidationMode.CHECKED_HASH
            py_compile.compile(str(copy), compiled, name, doraise=True, invalidation_mode=mode)
