"""Test the `describe` output of pods, volumes, limit ranges and namespaces."""

from __future__ import annotations

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.describe import pages, pods
from holdfast.api.describe.related import RelatedObjects


def test_termination_message_is_shown_with_control_characters_escaped() -> None:
    pod = core.Pod()
    pod.spec.containers.add(name="main")
    terminated = pod.status.containerStatuses.add(name="main").lastState.terminated
    terminated.message = "out of ink\n\x1b[2Jgone\r"
    page = pages.describe(kinds.by_resource("pods"), pod, RelatedObjects(), 0.0)
    assert "Message:      out of ink\n" in page
    assert r"\x1b[2Jgone" in page
    assert not {"\x1b", "\r"} & set(page)


def test_volume_sources() -> None:
    pv_source = core.PersistentVolume().spec.persistentVolumeSource
    pv_source.csi.driver, pv_source.csi.volumeHandle = "disks.test", "disk-1"
    pv_source.csi.volumeAttributes["speed"] = "high"
    fields = dict(pods.describe_volume_source(pv_source))
    assert fields["Type"] == "CSI (a Container Storage Interface (CSI) volume source)"
    assert (fields["VolumeHandle"], fields["VolumeAttributes"]) == ("disk-1", ["speed=high"])
    local = core.PersistentVolume().spec.persistentVolumeSource
    local.local.path = "pvc-1"
    assert ("Path", "pvc-1") in pods.describe_volume_source(local)
    pod_source = core.VolumeSource()
    pod_source.csi.driver = "notes.test"
    assert "VolumeHandle" not in dict(pods.describe_volume_source(pod_source))
    disk = core.VolumeSource()
    disk.cinder.volumeID = "c-1"
    assert pods.describe_volume_source(disk) == [("Type", "cinder"), ("volumeID", "c-1")]


def test_limit_ranges() -> None:
    limit_range = core.LimitRange()
    limit = limit_range.spec.limits.add(type="Container")
    limit.max["cpu"].string = "2000m"
    limit.defaultRequest["memory"].string = "1Gi"
    page = pages.describe(kinds.by_resource("limitranges"), limit_range, RelatedObjects(), 0.0)
    rows = [line.split() for line in page.splitlines() if "Container" in line]
    assert rows == [
        ["Container", "cpu", "-", "2", "-", "-", "-"],
        ["Container", "memory", "-", "-", "1Gi", "-", "-"],
    ]
    description = pages.describe(
        kinds.by_resource("namespaces"), core.Namespace(), RelatedObjects(ranges=[limit_range]), 0
    )
    assert [line.split() for line in description.splitlines() if "Container" in line] == rows
