"""The images of generated projects. They share one layer, and differ in their settings."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.support.busybox import static_busybox
from tests.support.image_archives import SavedImage, TarEntry, saved, tar

PROBE = "/bin/probe"
CHECK_INTERVAL_S = 4
"""Each health check starts a process, so a shorter interval would take much of the suite's time."""
_CHECK = {"Interval": CHECK_INTERVAL_S * 10**9, "Retries": 20}
SETTINGS: dict[str, dict[str, Any]] = {
    "plain": {"Cmd": [PROBE]},
    "entrypoint": {"Entrypoint": [PROBE, "entry"], "Cmd": ["default", "two words"]},
    "named-user": {"Cmd": [PROBE, "serve"], "User": "app", "WorkingDir": "/home/app"},
    "numeric-user": {"Entrypoint": [PROBE], "User": "1234", "Env": ["COLOR=image", "KEPT=a b"]},
    "database": {"Cmd": [PROBE], "Volumes": {"/srv/declared": {}}, "StopSignal": "SIGINT"},
    "owned-data": {"Cmd": [PROBE], "User": "1000:1000", "Volumes": {"/srv/seeded": {}}},
    "checked": {
        "Cmd": [PROBE],
        "User": "app:staff",
        "Healthcheck": {"Test": ["CMD", PROBE, "@check", "of the image"], **_CHECK},
    },
    "shell-checked": {
        "Entrypoint": ["/bin/sh", "-c", f'exec {PROBE} "$0" "$@"'],
        "WorkingDir": "/srv",
        "StopSignal": "SIGQUIT",
        "ExposedPorts": {"80/tcp": {}},
        "Healthcheck": {"Test": ["CMD-SHELL", f"{PROBE} @check $HOME"], **_CHECK},
    },
}
VERSIONS = (1, 2)
_PASSWD = (
    "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\nnobody:x:65534:65534::/:\n"
)
_GROUP = "root:x:0:\naudio:x:29:\nstaff:x:50:app\napp:x:1000:\nnogroup:x:65534:\n"


def reference(name: str, version: int = 1) -> str:
    """Return how a Compose file names one of the images."""
    return f"localhost/probe-{name}:{version}"


def archive() -> bytes:
    """Return all images in the format of `docker save`. The same inputs give the same bytes."""
    layer = _layer()
    images = []
    for name, settings in SETTINGS.items():
        for version in VERSIONS:
            variables = ["PATH=/bin", f"VERSION={version}", *settings.get("Env", ())]
            images.append(
                SavedImage(reference(name, version), settings | {"Env": variables}, [layer])
            )
    return saved(images)


def _layer() -> bytes:
    """The shell of Debian's static busybox runs the other applets without links."""
    return tar(
        [
            *map(TarEntry, ("bin", "etc", "home", "root", "run", "srv", "var")),
            TarEntry("bin/busybox", static_busybox().read_bytes()),
            *(TarEntry(f"bin/{applet}", link="busybox") for applet in ("sh", "tar", "test")),
            TarEntry("bin/probe", Path(__file__).with_name("probe.sh").read_bytes()),
            TarEntry("etc/passwd", _PASSWD.encode(), 0o644),
            TarEntry("etc/group", _GROUP.encode(), 0o644),
            TarEntry("home/app", owner=1000),
            TarEntry("tmp", mode=0o1777),
            TarEntry("srv/declared", mode=0o750, owner=999),
            TarEntry("srv/declared/schema", b"tables\n", 0o640, 999),
            TarEntry("srv/seeded", mode=0o2775, owner=1000),
            TarEntry("srv/seeded/.private", b"key\n", 0o600, 1000),
            TarEntry("srv/seeded/themes"),
            TarEntry("srv/seeded/themes/default", b"blue\n", 0o644, 33),
            TarEntry("srv/seeded/current", link="themes/default"),
        ]
    )
