"""The links to the CNI plugins, for the configurations that containerd's versions print."""

from pathlib import Path

import pytest

from holdfast.cli.features.machines import cni_plugins
from holdfast.runtime import runtime_config

OLD = '[plugins."io.containerd.grpc.v1.cri".cni]\n'
NEW = "[plugins.'io.containerd.cri.v1.runtime'.cni]\n"
VERIFIER = "[plugins.'io.containerd.image-verifier.v1.bindir']\n"


@pytest.mark.parametrize(
    ("dump", "directories"),
    [
        (f'{OLD}bin_dir = "/usr/lib/cni"', ["/usr/lib/cni"]),
        (f"{NEW}bin_dir = ''\nbin_dirs = ['/opt/cni/bin', '/srv']", ["/opt/cni/bin", "/srv"]),
        (f"{NEW}bin_dir = '/usr/lib/cni'\nbin_dirs = ['/opt/cni/bin']", ["/usr/lib/cni"]),
        (f"{NEW}bin_dirs = ['/srv']\n{VERIFIER}bin_dir = '/opt/verifiers'", ["/srv"]),
        (f"{VERIFIER}bin_dir = '/opt/verifiers'", ["/opt/cni/bin"]),
        ("version = 2", ["/opt/cni/bin"]),
    ],
)
def test_the_directories_are_those_of_the_cri_plugin(dump: str, directories: list[str]) -> None:
    assert cni_plugins.directories(dump) == list(map(Path, directories))


def test_only_missing_plugins_are_linked(tmp_path: Path) -> None:
    assert ("bandwidth", *runtime_config.REQUIRED_CNI_PLUGINS) == cni_plugins.PLUGINS
    first, second = tmp_path / "first", tmp_path / "second"
    second.mkdir()
    for name in ("bandwidth", "bridge", "loopback"):
        (second / name).touch()
    cni_plugins.apply(cni_plugins.plan(f"{NEW}bin_dirs = ['{first}', '{second}']"))
    links = {link.name: link.readlink() for link in first.iterdir()}
    assert links == {name: cni_plugins.PACKAGED / name for name in ("host-local", "portmap")}


def test_only_our_links_are_removed_from_the_image_verifiers(tmp_path: Path) -> None:
    verifiers = tmp_path / "verifiers"
    verifiers.mkdir()
    (verifiers / "bridge").symlink_to(cni_plugins.PACKAGED / "bridge")
    (verifiers / "portmap").symlink_to("/srv/portmap")
    (verifiers / "loopback").touch()
    dump = f"{NEW}bin_dirs = ['{tmp_path}/cni']\n{VERIFIER}bin_dir = '{verifiers}'"
    cni_plugins.apply(cni_plugins.plan(dump))
    assert {path.name for path in verifiers.iterdir()} == {"portmap", "loopback"}
    assert not cni_plugins.plan(dump).stray
