"""Test the list of the data that a backup leaves out."""

from __future__ import annotations

from holdfast.api import kinds
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.features.backups import backups
from holdfast.control.features.backups import omissions, visibility
from tests.features.backups.backup_objects import backup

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
