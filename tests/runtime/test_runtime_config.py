"""Test reading the configuration from the CRI status of different containerd versions."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from holdfast.runtime import runtime_config
from holdfast.runtime.images import image_settings
from holdfast.runtime.runtime_config import RuntimeConfig

DEBIAN = {
    "containerd": {"defaultRuntimeName": "runc", "runtimes": {"runc": {"options": {}}}},
    "cni": {"binDir": "/usr/lib/cni", "confDir": "/etc/cni/net.d"},
    "sandboxImage": "registry.k8s.io/pause:3.6",
    "systemdCgroup": False,
}
NEWER = {
    "containerd": {
        "defaultRuntimeName": "runc",
        "runtimes": {"runc": {"options": {"SystemdCgroup": True}}, "kata": {"options": None}},
    },
    "cni": {"binDirs": ["/opt/cni/bin"], "confDir": "/srv/cni"},
    "netnsMountsUnderStateDir": True,
    "stateDir": "/run/c/cri",
}


@pytest.mark.parametrize(
    ("info", "expected"),
    [
        (
            DEBIAN,
            RuntimeConfig(
                Path("/etc/cni/net.d"),
                False,
                "registry.k8s.io/pause:3.6",
                plugins=(Path("/usr/lib/cni"),),
            ),
        ),
        (
            NEWER,
            RuntimeConfig(
                Path("/srv/cni"),
                systemd_cgroup=True,
                namespaces=Path("/run/c/cri/netns"),
                state=Path("/run/c"),
            ),
        ),
        ({"enableCDI": False, "cdiSpecDirs": ["/etc/cdi"]}, RuntimeConfig()),
        ({"enableCDI": True, "cdiSpecDirs": ["/etc/cdi"]}, RuntimeConfig(cdi=True)),
        ({"cdiSpecDirs": ["/etc/cdi"]}, RuntimeConfig(cdi=True)),
        ({}, RuntimeConfig()),
        ({"containerd": None, "cni": []}, RuntimeConfig()),
    ],
)
def test_config_is_read_from_the_status(info: object, expected: RuntimeConfig) -> None:
    assert runtime_config.parse({"config": json.dumps(info)}) == expected


def test_containerd_2_prints_the_image_settings_that_its_status_lacks() -> None:
    dump = """
    [plugins.'io.containerd.cri.v1.images']
      snapshotter = 'zfs'
      pinned_images.sandbox = 'localhost/pause:1'
    [plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc]
      snapshotter = ''
    """
    assert image_settings.parse(dump) == ("localhost/pause:1", "zfs")


def test_a_status_without_a_configuration_means_the_defaults() -> None:
    assert (
        runtime_config.parse({}) == runtime_config.parse({"config": "no JSON"}) == RuntimeConfig()
    )
