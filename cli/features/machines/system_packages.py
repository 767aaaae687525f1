"""Install the Debian packages that a release needs, and keep them installed.

A release in /opt/holdfast is unknown to dpkg. An upgrade must therefore install new dependencies
itself, and `apt-get autoremove` must not take containerd away once Holdfast's package is removed.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from holdfast.system.packages import apt, installed_programs, outside_programs
from holdfast.system.packages.package_files import ReleaseError, ReleaseManifest
from holdfast.system.process import subprocesses


def ensure(manifest: ReleaseManifest) -> None:
    """Install what is missing, and mark all as installed manually. Raises ReleaseError."""
    if not manifest.packages:
        return
    is_node = bool(installed_programs.find(outside_programs.CONTAINERD).path)
    if absent := missing(manifest.packages, _providers(), is_node=is_node):
        try:
            apt.satisfy(absent)
        except apt.AptError as error:
            raise ReleaseError(
                f"the release {manifest.release} needs the packages {', '.join(absent)},"
                f" which apt-get could not install: {error}"
            ) from None
    providers = _providers()
    names = _names(",".join(manifest.packages))
    subprocesses.run(
        ["apt-mark", "manual", *(providers[name] for name in names if name in providers)]
    )


def missing(relations: Iterable[str], providers: Mapping[str, str], *, is_node: bool) -> list[str]:
    """Return the entries of a Depends field that no installed package provides.

    A machine that is only a control node, as Ansible installs it, needs no programs for pods.
    """
    unused = (each.package for each in outside_programs.PROGRAMS if not each.on_control)
    satisfied = {*providers, *(() if is_node else unused)}
    return [relation for relation in relations if satisfied.isdisjoint(_names(relation))]


def _providers() -> dict[str, str]:
    """Return the installed package for each name that one has or provides."""
    listing = subprocesses.run(
        ["dpkg-query", "--show", "-f=${db:Status-Status},${Package},${Provides}\n"]
    )
    rows = [row[1:] for row in map(_names, listing.stdout.splitlines()) if row[0] == "installed"]
    return {name: row[0] for row in rows for name in row} | {row[0]: row[0] for row in rows}


def _names(relations: str) -> list[str]:
    return re.findall(r"(?:^|[,|])\s*([a-z0-9][a-z0-9.+-]*)", relations)
