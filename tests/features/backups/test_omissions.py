"""Test the list of the data that a backup leaves out."""

from __future__ import annotations

import shlex
from typing import Any

import pytest

from holdfast.api import kinds
from holdfast.api.core.v1.core_pb2 import Namespace, Pod
from holdfast.api.features.backups import backups, host_paths, remedies
from holdfast.api.objects.application_labels import SERVICE_LABEL
from holdfast.control.features.backups import omissions, visibility
from tests.support.backup_objects import backup

PODS = kinds.by_resource("pods")


def pod(namespace: str, name: str, *, owned: bool = False) -> Pod:
    owners = [{"name": "owner"}] if owned else []
    metadata = {"namespace": namespace, "name": name, "ownerReferences": owners}
    return Pod(metadata=metadata, spec={"volumes": [{"name": "cache"}]})


def test_replicas_are_listed_once_and_only_for_their_own_team() -> None:
    taken = backup("nightly", namespaces=["bank", "shop"])
    listing = omissions.OmissionList(taken.status)
    for namespace, name in (("bank", "a"), ("shop", "b"), ("shop", "c")):
        listing.add(PODS, pod(namespace, name, owned=True))
    visible = visibility.reduce(taken, lambda namespace: namespace == "shop")
    assert visible and backups.omissions(visible) == ['the emptyDir volume "cache" of Pod shop/b']


def test_volumes_beyond_the_limit_are_counted() -> None:
    taken = backup("nightly")
    listing = omissions.OmissionList(taken.status)
    for number in range(omissions.LISTED_MAX + 5):
        listing.add(PODS, pod("shop", str(number)))
    assert backups.omissions(taken)[omissions.LISTED_MAX :] == ["5 more volumes"]


def mounting(path: str = "/srv/shop/data", *, read_only: bool = False, **changes: Any) -> Pod:
    mount = {"name": "data", "readOnly": read_only}
    volume = {"name": "data", "volumeSource": {"hostPath": {"path": path}}}
    result = Pod(spec={"volumes": [volume], "containers": [{"volumeMounts": [mount]}]})
    result.metadata.namespace, result.metadata.name = "shop", "db"
    result.MergeFrom(Pod(**changes))
    return result


DAEMON = {"ownerReferences": [{"kind": "DaemonSet"}]}
NFS = {"name": "share", "volumeSource": {"nfs": {"path": "/export"}}}


@pytest.mark.parametrize(
    ("mounter", "is_good"),
    [
        (mounting(), False),
        (mounting("/tmp/shop/data"), False),
        (mounting("/run/media/disk"), False),
        (mounting("/var/log/../lib/mysql"), False),
        (mounting("/dev/shm", spec={"volumes": [NFS]}), False),
        (mounting(metadata=DAEMON | {"labels": {SERVICE_LABEL: "db"}}), False),
        (mounting(metadata={"annotations": {host_paths.EXCLUDED_PATHS: "/srv/sho"}}), False),
        (mounting(metadata={"annotations": {host_paths.EXCLUDED_PATHS: "/a, /srv/shop/"}}), True),
        (mounting(read_only=True), True),
        (mounting("/etc/localtime"), True),
        (mounting("/srv/agent.sock"), True),
        (mounting("/var/lib/kubelet/plugins"), True),
        (mounting(metadata={"namespace": "kube-system"}), True),
        (mounting(metadata=DAEMON), True),
        (mounting(status={"phase": "Succeeded"}), True),
    ],
)
def test_a_path_that_may_hold_data_makes_a_backup_incomplete(mounter: Pod, is_good: bool) -> None:
    taken = backup("nightly")
    omissions.OmissionList(taken.status).add(PODS, mounter)
    assert backups.is_good(taken) == is_good
    assert backups.shown_phase(taken) == ("Completed" if is_good else "Incomplete")
    assert backups.is_good(taken, "bank")


def test_the_printed_annotation_excludes_the_path_and_keeps_the_excluded_ones() -> None:
    def take(excluded: str) -> Any:
        metadata = {"name": "shop", "annotations": {host_paths.EXCLUDED_PATHS: excluded}}
        taken = backup("nightly")
        listing = omissions.OmissionList(taken.status, [Namespace(metadata=metadata)])
        for path in ("/srv/cache", "/srv/my data"):
            listing.add(PODS, mounting(path))
        return taken

    *_, last = remedies.remedies(take("/srv/cache"))
    assert backups.is_good(take(shlex.split(last.command)[-1].partition("=")[2]))


def test_an_unsaved_path_is_never_beyond_the_limit() -> None:
    taken = backup("nightly")
    listing = omissions.OmissionList(taken.status)
    for number in range(omissions.LISTED_MAX):
        listing.add(PODS, pod("shop", str(number)))
    for _ in range(omissions.UNSAVED_LISTED_MAX):
        listing.add(PODS, mounting())
    assert (backups.is_good(taken, "shop"), backups.is_good(taken, "bank")) == (False, True)
    listing.add(PODS, mounting(metadata={"namespace": "bank"}))
    assert not backups.is_good(taken, "bank")


@pytest.mark.parametrize(
    ("data", "is_good"),
    [
        ('the hostPath volume "data" (/srv/shop/data)', False),
        ('the nfs volume "share"', False),
        ('the hostPath volume "time" (/etc/localtime)', True),
        ('the emptyDir volume "cache"', True),
    ],
)
def test_a_manifest_without_reasons_is_read_by_its_paths(data: str, is_good: bool) -> None:
    omitted = [{"kind": "Deployment", "namespace": "shop", "name": "db", "data": data}]
    assert backups.is_good(backup("old", omitted=omitted)) == is_good
