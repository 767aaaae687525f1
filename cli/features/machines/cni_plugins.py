"""Link the distribution's CNI plugins into the directory where containerd looks for them.

Debian and Ubuntu install the plugins in /usr/lib/cni, but containerd looks in /opt/cni/bin by
default. Debian's containerd configuration overrides that default. Ubuntu ships no configuration,
and the one that `containerd config default` writes names /opt/cni/bin.
"""

from __future__ import annotations

import re
from pathlib import Path

PLUGINS = ("bandwidth", "bridge", "host-local", "loopback", "portmap")
PACKAGED = Path("/usr/lib/cni")
DEFAULT = Path("/opt/cni/bin")


def directories(dump: str) -> list[Path]:
    """Return the plugin directories in the output of `containerd config dump`.

    containerd 2.1 added the list `bin_dirs`; a `bin_dir` that is set takes precedence.
    """
    for key in ("bin_dir", "bin_dirs"):
        setting = re.search(rf"^\s*{key} = (.*)$", dump, re.MULTILINE)
        if setting and (paths := re.findall(r"""["'](/[^"']*)["']""", setting[1])):
            return [Path(text) for text in paths]
    return [DEFAULT]


def missing(searched: list[Path]) -> list[Path]:
    """Return the links to create, in the first of the directories that containerd searches."""
    return [
        searched[0] / name
        for name in PLUGINS
        if not any((directory / name).exists() for directory in searched)
    ]


def create(link: Path) -> None:
    """Link one plugin. Raises OSError."""
    link.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    link.unlink(missing_ok=True)  # a link whose target is gone
    link.symlink_to(PACKAGED / link.name)
