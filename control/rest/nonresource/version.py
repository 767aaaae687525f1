"""The Kubernetes version that the API reports, by which clients and Helm charts choose features."""

from __future__ import annotations

import platform
import re

from holdfast.api import build_info

MINOR = 36
"""The minor version of the Kubernetes API that Holdfast implements."""


def version_info() -> dict[str, str]:
    """Return the document at /version.

    In `gitVersion`, Holdfast's own version comes after a plus sign, because a hyphen would mark a
    pre-release in SemVer.
    """
    build = re.sub(r"[^0-9A-Za-z.]+", ".", build_info.version())
    return {
        "major": "1",
        "minor": str(MINOR),
        "emulationMajor": "1",
        "emulationMinor": str(MINOR),
        "minCompatibilityMajor": "1",
        "minCompatibilityMinor": str(MINOR - 1),
        "gitVersion": f"v1.{MINOR}.0+holdfast.{build}",
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "",
        "compiler": platform.python_implementation(),
        "platform": f"linux/{platform.machine()}",
    }
