"""The kubectl of the Kubernetes that we are held to, beside the machine's own:

    python -m tests.clients.kubectl

builds it from its Go module and keeps it in the user's cache. That takes minutes, so it is done by
hand; tests use it where it is there.
"""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

from tests.clients import building

VERSION = "v1.36.3"
NAME = f"kubectl-{VERSION}"
SOURCE = Path(__file__).with_name("sources")
_VERSION = "k8s.io/component-base/version.git"
LINKING = (
    f"-ldflags=-s -w -X {_VERSION}Version={VERSION} -X {_VERSION}Major=1 -X {_VERSION}Minor=36"
)


def machines() -> Path | None:
    """HOLDFAST_KUBECTL, or that of the PATH; None = there is none."""
    found = os.environ.get("HOLDFAST_KUBECTL") or shutil.which("kubectl")
    return None if found is None else Path(found)


def programs() -> list[Path]:
    """Those that are here."""
    built = building.kept(NAME) / "kubectl"
    return [path for path in (machines(), built) if path is not None and path.exists()]


if __name__ == "__main__":
    made = building.build(NAME, LINKING, ".", source=SOURCE)
    sys.stdout.write(f"{made / 'kubectl'}\n")
