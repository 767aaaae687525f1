"""Test endpoints, traits, polled events and archive names, which serve runtimes such as CRI-O."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import pytest

from holdfast.node.cgroups import CgroupManager, ContainerCgroup
from holdfast.runtime import crio, endpoints, traits
from holdfast.runtime.images import archive, skopeo
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.runtime.polling import EventPoller
from tests.runtime.hollow_lab import IMAGE, HollowLab, make_runtime


@pytest.mark.parametrize("endpoint", ["/run/a.sock", "unix:///run/a.sock"])
def test_an_endpoint_is_a_path_or_a_url(endpoint):
    assert endpoints.parse(endpoint) == Path("/run/a.sock")


@pytest.mark.parametrize("endpoint", ["", "unix://", "tcp://127.0.0.1:1"])
def test_other_endpoints_are_rejected(endpoint):
    with pytest.raises(ValueError, match="Unix socket"):
        endpoints.parse(endpoint)


def test_a_link_selects_the_runtime_even_while_that_is_down(tmp_path):
    assert endpoints.of_node(tmp_path) == endpoints.SYSTEM_SOCKET
    (tmp_path / "cri.sock").symlink_to(tmp_path / "crio.sock")
    assert endpoints.of_node(tmp_path) == tmp_path / "crio.sock"


@pytest.mark.parametrize(
    ("name", "plain", "scope"),
    [
        ("containerd", "1f", "cri-containerd-1f.scope"),
        ("cri-o", "crio-1f", "crio-1f.scope"),
        ("docker", "1f", "docker-1f.scope"),
    ],
)
def test_cgroup_names(name, plain, scope):
    names = [traits.named(name).cgroup_name("1f", systemd=systemd) for systemd in (False, True)]
    assert names == [plain, scope]


def test_a_monitor_is_neither_a_container_nor_in_the_pods_network(tmp_path):
    (tmp_path / "cgroup.controllers").touch()
    cgroups = CgroupManager("/pods", tmp_path)
    cgroups.runtime = traits.CRI_O

    def add(name, pids):
        (tmp_path / "pods/podu" / name).mkdir(parents=True)
        (tmp_path / "pods/podu" / name / "cgroup.procs").write_text(pids)

    add("crio-conmon-1f", "7\n")
    add("crio-1f", "")
    assert cgroups.container_cgroups() == {ContainerCgroup("u", "1f")}
    assert cgroups.network_path("u", "2e") == ""
    add("crio-1f/container", "8\n")
    assert cgroups.network_path("u", "2e") == "pods/podu/crio-1f/container"


async def test_polling_reports_each_change_once(tmp_path):
    runtime = make_runtime()
    lab, poller = HollowLab(runtime, IMAGE, tmp_path), EventPoller(runtime)

    async def changes():
        return [(event.kind, event.id, event.exit_code) for event in await poller.poll()]

    sandbox, main = await lab.running("a")
    assert await changes() == [("started", sandbox, 0), ("started", main, 0)]
    brief = await lab.container("a", sandbox, "brief")
    assert await changes() == []
    await runtime.start_container(brief)
    runtime.out_of_memory(brief)
    assert await changes() == [("started", brief, 0), ("oom", brief, 0), ("exited", brief, 137)]
    await lab.remove(sandbox)
    assert await changes() == [("exited", main, 137), ("exited", sandbox, 0)]
    assert await changes() == []


def _archive_with(directory, name, tree):
    (directory / name).write_text(json.dumps(tree))
    with tarfile.open(directory / "a.tar", "w") as tar:
        tar.add(directory / name, name)
    return directory / "a.tar"


def test_the_layers_of_an_image_in_cri_o(tmp_path):
    indexes = {
        "images": [{"id": "one", "layer": "a"}, {"id": "two", "layer": "b"}],
        "layers": [{"id": "a"}, {"id": "b", "parent": "a"}],
    }
    for name, entries in indexes.items():
        (tmp_path / f"overlay-{name}").mkdir()
        (tmp_path / f"overlay-{name}/{name}.json").write_text(json.dumps(entries))
    config, (a, b) = {"root": tmp_path}, (f"{tmp_path}/overlay/{layer}/diff" for layer in "ab")
    assert crio.image_mount(config, "sha256:one") == ("bind", a, ())
    assert crio.image_mount(config, "two").options == (f"lowerdir={b}:{a}",)
    with pytest.raises(ContainerRuntimeError, match="overlay store"):
        crio.image_mount(config, "three")


def test_names_in_archives(tmp_path):
    path = _archive_with(tmp_path, "manifest.json", [{"RepoTags": None}, {"RepoTags": ["b:1"]}])
    assert skopeo.named_images(path) == {"b:1": f"docker-archive:{path}:@1"}
    path.write_bytes(archive.build("localhost/a:2", [], archive.ImageConfig(["/a"])))
    assert skopeo.named_images(path) == {"localhost/a:2": f"oci-archive:{path}:2"}


@pytest.mark.parametrize(
    ("name", "tree", "message"),
    [
        ("other", {}, "not an OCI or Docker"),
        ("manifest.json", [1], "not an OCI or Docker"),
        ("manifest.json", [{"RepoTags": None}], "no image with a name"),
        ("index.json", {"manifests": [{}]}, "no image with a name"),
    ],
)
def test_unusable_archives(tmp_path, name, tree, message):
    with pytest.raises(ValueError, match=message):
        skopeo.named_images(_archive_with(tmp_path, name, tree))
