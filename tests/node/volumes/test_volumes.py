"""Test ConfigMap, Secret, downward API and hostPath volumes, and the atomic writer.

The third argument of `atomic_writer.write`, such as "v1", names the new version's directory. The
function returns whether the volume changed.
"""

from __future__ import annotations

import os
import stat

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes import atomic_writer, files, ownership
from holdfast.node.volumes.files import VolumeError, VolumeFile
from tests.node.volumemanager.claims import FixedObjectCache


def source(*items, optional=False):
    """Return a volume source for the ConfigMap "cfg". Each item is a (key, path) pair."""
    message = core.ConfigMapVolumeSource()
    message.localObjectReference.name = "cfg"
    for key, path in items:
        message.items.add(key=key, path=path)
    message.optional = optional
    return message


def config_map(**data):
    message = core.ConfigMap()
    for key, value in data.items():
        message.data[key] = value
    return message


def test_every_key_becomes_a_file_unless_items_are_listed():
    message = config_map(a="1", b="2")
    assert files.config_map_files(source(), message, 0o644) == {
        "a": VolumeFile(b"1", 0o644),
        "b": VolumeFile(b"2", 0o644),
    }
    chosen = files.config_map_files(source(("b", "sub/c")), message, 0o400)
    assert chosen == {"sub/c": VolumeFile(b"2", 0o400)}


@pytest.mark.parametrize(
    ("volume_source", "stored", "message"),
    [
        (source(), None, 'configmap "cfg" not found'),
        (source(("x", "x")), config_map(a="1"), 'configmap "cfg" has no key x'),
        (source(("a", "../etc")), config_map(a="1"), "leads out of the volume"),
        (source(("a", "/etc")), config_map(a="1"), "leads out of the volume"),
    ],
)
def test_missing_keys_and_unsafe_paths_are_errors(volume_source, stored, message):
    """`stored` is the ConfigMap that the volume refers to, or None if it does not exist."""
    with pytest.raises(VolumeError, match=message):
        files.config_map_files(volume_source, stored, 0o644)


def test_optional_config_map_may_be_missing():
    assert files.config_map_files(source(optional=True), None, 0o644) == {}


def test_downward_api_files():
    pod = core.Pod()
    pod.metadata.name = "web"
    pod.metadata.labels.update({"b": 'say "hi"\n', "a": "ü\x01"})
    pod.spec.containers.add(name="main").resources.limits["cpu"].string = "1500m"
    items = core.DownwardAPIVolumeSource().items
    for path, field in (("labels", "metadata.labels"), ("b", "metadata.labels['b']")):
        items.add(path=path).fieldRef.fieldPath = field
    for path, resource, divisor in (("cpu", "cpu", "1m"), ("memory", "memory", "1Mi")):
        reference = items.add(path=path, mode=0o400).resourceFieldRef
        reference.containerName, reference.resource = "main", f"limits.{resource}"
        reference.divisor.string = divisor
    payload = files.downward_api_files(items, pod, {"memory": "2Gi"}, 0o644)
    assert payload == {
        "labels": VolumeFile('a="ü\\x01"\nb="say \\"hi\\"\\n"'.encode(), 0o644),
        "b": VolumeFile(b'say "hi"\n', 0o644),
        "cpu": VolumeFile(b"1500", 0o400),
        "memory": VolumeFile(b"2048", 0o400),
    }


def test_read_returns_none_for_missing_files_and_raises_other_errors(tmp_path):
    volume = tmp_path / "volume"
    assert atomic_writer.read(volume, "a") is None
    atomic_writer.write(
        volume, {"a": VolumeFile(b"1", 0o600), "d/b": VolumeFile(b"2", 0o644)}, "v1"
    )
    assert atomic_writer.read(volume, "d/b") == b"2"
    assert {atomic_writer.read(volume, path) for path in ("b", "a/b", "d")} == {None}
    with pytest.raises(OSError, match="too long"):
        atomic_writer.read(volume, "a" * 300)


def test_volume_is_updated_atomically(tmp_path):
    volume = tmp_path / "volume"
    assert atomic_writer.write(
        volume, {"a": VolumeFile(b"1", 0o600), "d/b": VolumeFile(b"2", 0o644)}, "v1"
    )
    assert (volume / "a").read_bytes() == b"1"
    assert (volume / "a").stat().st_mode & 0o777 == 0o600
    assert (volume / "d" / "b").read_bytes() == b"2"
    first = (volume / "..data").resolve()
    assert not atomic_writer.write(
        volume, {"a": VolumeFile(b"1", 0o600), "d/b": VolumeFile(b"2", 0o644)}, "v2"
    )
    assert atomic_writer.write(volume, {"a": VolumeFile(b"3", 0o600)}, "v3")
    assert (volume / "a").read_bytes() == b"3"
    assert not (volume / "d").is_symlink()
    assert not first.exists()
    assert sorted(path.name for path in volume.iterdir()) == ["..data", "..v3", "a"]


def test_an_empty_volume_is_written_once(tmp_path):
    assert atomic_writer.write(tmp_path / "v", {}, "v1")
    assert not atomic_writer.write(tmp_path / "v", {}, "v2")


def test_host_path_volumes_are_used_in_place(tmp_path):
    pod = core.Pod()
    pod.spec.volumes.add(name="host").volumeSource.hostPath.path = "/srv/x"
    pod.spec.volumes.add(name="data").volumeSource.emptyDir.SetInParent()
    paths = mounter.paths(pod, tmp_path)
    assert str(paths["host"]) == "/srv/x"
    assert paths["data"] == tmp_path / "volumes" / "emptyDir" / "data"


def test_tampered_volume_is_repaired_without_touching_outside_files(tmp_path):
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "a").write_bytes(b"1")
    (outside / "a").chmod(0o644)
    volume = tmp_path / "volume"
    files = {"a": VolumeFile(b"1", 0o644), "d/b": VolumeFile(b"2", 0o644)}
    atomic_writer.write(volume, files, "v1")
    # Plant a symlink to matching content outside the volume, and replace files with a directory and
    # a FIFO.
    for name in ("..data", "a", "d"):
        (volume / name).unlink()
    (volume / "..data").symlink_to(outside)
    (volume / "a").mkdir()
    (volume / "a" / "x").write_bytes(b"x")
    os.mkfifo(volume / "d")
    (volume / "..a.new").symlink_to(outside / "a")
    assert atomic_writer.write(volume, files, "v2")
    assert (volume / "a").read_bytes() == b"1"
    assert (volume / "d" / "b").read_bytes() == b"2"
    assert sorted(path.name for path in volume.iterdir()) == ["..data", "..v2", "a", "d"]
    assert [path.name for path in outside.iterdir()] == ["a"]
    # A FIFO in place of a file does not block the writer.
    (volume / "..v2" / "a").unlink()
    os.mkfifo(volume / "..v2" / "a")
    assert atomic_writer.write(volume, files, "v3")
    assert not atomic_writer.write(volume, files, "v4")


def test_a_symlink_at_the_volume_path_is_rejected(tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "volume").symlink_to(tmp_path / "outside")
    with pytest.raises(OSError, match="volume"):
        atomic_writer.write(tmp_path / "volume", {"a": VolumeFile(b"1", 0o644)}, "v1")
    assert list((tmp_path / "outside").iterdir()) == []


def test_users_read_a_volume_whatever_the_agents_umask(tmp_path):
    old_umask = os.umask(0o077)
    try:
        atomic_writer.write(tmp_path / "v", {"d/b": VolumeFile(b"2", 0o444)}, "v1")
    finally:
        os.umask(old_umask)
    data = (tmp_path / "v" / "..data").resolve()
    for path, mode in ((data.parent, 0o755), (data / "d", 0o755), (data / "d" / "b", 0o444)):
        assert path.stat().st_mode & 0o777 == mode


@pytest.mark.parametrize(
    ("pod_context", "container_contexts", "mode", "user"),
    [
        ({}, [{}], 0o644, -1),
        ({"runAsUser": 1000}, [{}, {"runAsUser": 1000}], 0o600, 1000),
        ({}, [{"runAsUser": 0}], 0o600, 0),
        ({}, [{"runAsUser": 1000}, {}], 0o644, -1),
        ({"runAsUser": 1000}, [{}, {"runAsUser": 1001}], 0o644, -1),
        ({"fsGroup": 2000}, [{}], 0o640, -1),
        ({"fsGroup": 2000, "runAsUser": 1000}, [{}], 0o640, 1000),
    ],
)
def test_token_is_private_if_its_readers_are_known(pod_context, container_contexts, mode, user):
    containers = [{"securityContext": context} for context in container_contexts]
    pod = core.Pod(spec={"securityContext": pod_context, "containers": containers})
    payload = {"token": ownership.token_file(pod, b"1", 0o644)}
    payload = ownership.with_fs_group_access(payload, ownership.fs_group(pod))
    assert payload == {"token": VolumeFile(b"1", mode, user)}


def test_fs_group_ownership(tmp_path):
    group = os.getgid()
    payload = ownership.with_fs_group_access({"d/a": VolumeFile(b"1", 0o400)}, group)
    assert atomic_writer.write(tmp_path / "v", payload, "v1", group)
    assert not atomic_writer.write(tmp_path / "v", payload, "v2", group)
    for path, mode in (("", 0o2755), ("d", 0o2755), ("d/a", 0o440)):
        status = (tmp_path / "v" / path).stat()
        assert (status.st_gid, stat.S_IMODE(status.st_mode)) == (group, mode), path
    empty = tmp_path / "empty"
    empty.mkdir()
    ownership.grant_group_access(empty, group)
    assert stat.S_IMODE(empty.stat().st_mode) == 0o2775
    assert (
        ownership.with_fs_group_access({"a": VolumeFile(b"1", 0o400)}, ownership.UNCHANGED)[
            "a"
        ].mode
        == 0o400
    )


@pytest.mark.parametrize(
    ("kind", "name", "accepted"),
    [
        ("", "none", True),
        ("Directory", "directory", True),
        ("Directory", "file", False),
        ("File", "file", True),
        ("File", "none", False),
        ("DirectoryOrCreate", "none/deep", True),
        ("FileOrCreate", "none", True),
        ("Socket", "file", False),
    ],
)
async def test_host_path_type_check(tmp_path, kind, name, accepted):
    """`kind` is the hostPath type, and `name` the path that the volume points to."""
    (tmp_path / "directory").mkdir()
    (tmp_path / "file").touch()
    pod = core.Pod()
    pod.spec.automountServiceAccountToken = False
    source = pod.spec.volumes.add(name="v").volumeSource.hostPath
    source.path, source.type = str(tmp_path / name), kind
    if accepted:
        await mounter.mount(pod, tmp_path / "pod", None)
        assert not kind or (tmp_path / name).is_dir() == kind.startswith("Directory")
    else:
        with pytest.raises(VolumeError, match="hostPath type check failed"):
            await mounter.mount(pod, tmp_path / "pod", None)


@pytest.mark.parametrize("kind", ["downwardAPI", "projected"])
async def test_default_mode(tmp_path, kind):
    pod = core.Pod()
    pod.metadata.name = "web"
    source = getattr(pod.spec.volumes.add(name="own").volumeSource, kind)
    source.defaultMode = 0o400
    items = source.items if kind == "downwardAPI" else source.sources.add().downwardAPI.items
    items.add(path="name").fieldRef.fieldPath = "metadata.name"
    items.add(path="open", mode=0o444).fieldRef.fieldPath = "metadata.name"
    await mounter.refresh(pod, tmp_path, mounter.VolumeSources(None, {}))
    volume = mounter.paths(pod, tmp_path)["own"]
    modes = {name: (volume / name).stat().st_mode & 0o777 for name in ("name", "open")}
    assert modes == {"name": 0o400, "open": 0o444}


@pytest.mark.parametrize("kind", ["configMap", "secret"])
async def test_items_select_keys_and_optional_objects_may_be_missing(tmp_path, kind):
    message = config_map(a="1", b="2") if kind == "configMap" else core.Secret(data={"b": b"2"})
    message.metadata.name = "there"
    pod = core.Pod()
    for name in ("there", "none"):
        source = getattr(pod.spec.volumes.add(name=name).volumeSource, kind)
        if kind == "configMap":
            source.localObjectReference.name = name
        else:
            source.secretName = name
        source.defaultMode, source.optional = 0o440, True
        source.items.add(key="b", path="deep/b")
    await mounter.refresh(pod, tmp_path, mounter.VolumeSources(FixedObjectCache(message), {}))
    existing, missing = mounter.paths(pod, tmp_path).values()
    assert [path.name for path in existing.iterdir() if path.name[0] != "."] == ["deep"]
    assert (existing / "deep" / "b").read_text() == "2"
    assert (existing / "deep" / "b").stat().st_mode & 0o777 == 0o440
    assert [path for path in missing.iterdir() if path.name[0] != "."] == []
