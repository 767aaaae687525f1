"""Link the distribution's CNI plugins into the directory where containerd looks for them.

Debian and Ubuntu install the plugins in /usr/lib/cni, but containerd looks in /opt/cni/bin by
default. Debian's containerd configuration overrides that default, and those of Ubuntu and Docker
do not.
"""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import NamedTuple

PLUGINS = ("bandwidth", "bridge", "host-local", "loopback", "portmap")
PACKAGED = Path("/usr/lib/cni")
DEFAULT = Path("/opt/cni/bin")
_CRI_PLUGINS = ("io.containerd.cri.v1.runtime", "io.containerd.grpc.v1.cri")
"""The plugins that have the table `cni` in containerd 2 and in containerd 1."""
_VERIFIER = "io.containerd.image-verifier.v1.bindir"


class LinkChanges(NamedTuple):
    """What differs from the links that containerd needs."""

    missing: list[Path]
    """The links to create, in the first of the directories that containerd searches."""
    stray: list[Path]
    """The links that Holdfast 0.5 put among the image verifiers, where they fail pulls."""


def directories(dump: str) -> list[Path]:
    """Return the plugin directories in the output of `containerd config dump`. Raises ValueError.

    containerd 2.1 added the list `bin_dirs`; a `bin_dir` that is set takes precedence.
    """
    plugins = tomllib.loads(dump).get("plugins", {})
    for name in _CRI_PLUGINS:
        cni = plugins.get(name, {}).get("cni", {})
        if paths := [cni["bin_dir"]] if cni.get("bin_dir") else cni.get("bin_dirs"):
            return [Path(text) for text in paths]
    return [DEFAULT]


def plan(dump: str) -> LinkChanges:
    """Compare the links on this machine with containerd's configuration. Raises ValueError."""
    searched = directories(dump)
    missing = [
        searched[0] / name
        for name in PLUGINS
        if not any((directory / name).exists() for directory in searched)
    ]
    verifiers = tomllib.loads(dump).get("plugins", {}).get(_VERIFIER, {}).get("bin_dir")
    if not verifiers or Path(verifiers) in searched:
        return LinkChanges(missing, [])
    links = (Path(verifiers, name) for name in PLUGINS)
    stray = [link for link in links if link.is_symlink() and link.readlink().parent == PACKAGED]
    return LinkChanges(missing, stray)


def apply(changes: LinkChanges) -> None:
    """Remove the stray links and create the missing ones. Raises OSError."""
    for link in changes.stray:
        link.unlink()
    for link in changes.missing:
        link.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        link.unlink(missing_ok=True)  # a link whose target is gone
        link.symlink_to(PACKAGED / link.name)
