"""The advice for a missing kernel module, which `holdfast check` and netproxy both give.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

_RASPI_WITH_EXTRA_PACKAGE = re.compile(r"(5\.\d+|6\.[0-5])\..*-raspi")
"""Ubuntu's kernels for the Raspberry Pi before 24.04, which have vxlan in a separate package."""


def how_to_get_vxlan(release: str) -> str:
    """Return how to get vxlan on a kernel that cannot load it. `release` is from `uname -r`."""
    if _RASPI_WITH_EXTRA_PACKAGE.fullmatch(release):
        return "install the package linux-modules-extra-raspi, and reboot"
    return (
        f"install the modules of Linux {release} and run `modprobe vxlan`; "
        "in a container, do it on its host"
    )
