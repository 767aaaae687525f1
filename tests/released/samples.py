"""The data that earlier commits stored, as `record` has archived it. Each sample has:

- `sole/`: the data directory of a cluster's only control node;
- `c1/` and `c2/`: the same cluster after a second member had joined, from a snapshot;
- `backup.hfb`, `admin.kubeconfig`, and a node's credentials in `node/`;
- `objects.json`: what that commit's `get -o json` showed at the time of the backup;
- `configmaps.json`: the acknowledged ConfigMaps of the "backup", of "sole" and of the "members".

The control nodes were killed during writes, so their logs are ahead of their saved states.
"""

from __future__ import annotations

import tarfile
from pathlib import Path

FORMATS = {
    "a09a1d2": 1,
    "456192c": 2,
    "9b8cb40": 3,
    "0a9b05c": 4,
    "8695863": 5,
    "5b574466": 6,
    "6e8e67a0": 7,
    "dfa610aa": 8,
    "d8bd134b": 9,
    "5717ef38": 10,
    "ae7da7db": 11,
    "49499a5d": 12,
    "bbd23dd58": 13,
}
"""By commit, its data format: each release, and the first commit of each format without one."""
MEMBERS = ("c1", "c2")


def archive(commit: str) -> Path:
    return Path(__file__).parent / "data" / f"{commit}.tar.xz"


def unpack(commit: str, directory: Path) -> None:
    with tarfile.open(archive(commit)) as opened:
        opened.extraction_filter = getattr(tarfile, "data_filter", None)  # 3.11.2 has none
        opened.extractall(directory)
