"""Find the lost files of an installed machine, whose programs run now but would not start again."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from holdfast.api.features.enrollment.cluster_settings import CONTROL_DIR, FILE
from holdfast.api.tls import credentials
from holdfast.system.files.atomic_files import is_lost

REQUESTS = CONTROL_DIR.with_name("machine") / "requests"
_NODE_DIR = CONTROL_DIR.with_name("node")
_UNITS = Path("/etc/systemd/system")
_AT_BOOT = _UNITS / "multi-user.target.wants"
_RELEASES = Path("/opt/holdfast")
_CREDENTIALS = (credentials.CA, credentials.CERTIFICATE, credentials.KEY, credentials.ENDPOINTS)


def is_unit(data_dir: Path, cgroups: str) -> bool:
    """Return whether the program with this directory and this /proc/self/cgroup is installed."""
    return data_dir in (CONTROL_DIR, _NODE_DIR) and f"/holdfast-{data_dir.name}.service" in cgroups


def find_lost(data_dir: Path, cgroups: str, root: Path = Path("/")) -> list[str]:
    """Return what the program with this directory and this /proc/self/cgroup needs and lacks."""

    def lacks(path: Path) -> bool:
        return is_lost(root / path.relative_to("/"))

    if (
        not is_unit(data_dir, cgroups)
        or lacks(_RELEASES)
        or not lacks(FILE.with_name("unfinished"))
    ):
        return []
    needed = [FILE, _RELEASES / "current", REQUESTS, *_unit_files("machine", "path")]
    needed += _unit_files(data_dir.name)
    if data_dir == CONTROL_DIR:
        needed += [data_dir / "store.db"] if lacks(data_dir / "store.json") else []
    else:
        needed += [data_dir / "credentials/current" / name for name in _CREDENTIALS]
        needed += [*_unit_files("netproxy"), *_unit_files("storaged", "path")]
        if not all(map(lacks, gateway := [*_unit_files("gateway", "path")])):
            needed += gateway
    return [str(path) for path in dict.fromkeys(needed) if lacks(path)]


def _unit_files(program: str, trigger: str = "service") -> Iterator[Path]:
    yield _UNITS / f"holdfast-{program}.service"
    yield from (folder / f"holdfast-{program}.{trigger}" for folder in (_UNITS, _AT_BOOT))
