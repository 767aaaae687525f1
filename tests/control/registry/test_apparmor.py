"""Tests that the AppArmor annotation of a new pod is copied to its container's field."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from tests.support.registry import pod, registry_lab

PREFIX = "container.apparmor.security.beta.kubernetes.io/"


def annotated_pod(name: str, value: str, container: str = "", field: str = "") -> core.Pod:
    """Return a pod with the annotation. `field` also sets the container's appArmorProfile.type."""
    new_pod = pod(name)
    new_pod.metadata.annotations[PREFIX + (container or new_pod.spec.containers[0].name)] = value
    if field:
        new_pod.spec.containers[0].securityContext.appArmorProfile.type = field
    return new_pod


async def test_pods_with_equal_specs_each_get_their_own_profile(tmp_path: Path) -> None:
    async with registry_lab(tmp_path) as cluster:
        for sent, wanted in (
            (pod("a"), ("", "")),
            (annotated_pod("b", "localhost/strict"), ("Localhost", "strict")),
            (annotated_pod("c", "unconfined"), ("Unconfined", "")),
            (annotated_pod("d", "runtime/default"), ("RuntimeDefault", "")),
            (pod("e"), ("", "")),
        ):
            stored = (await cluster.create("pods", sent)).message
            profile = stored.spec.containers[0].securityContext.appArmorProfile
            assert (profile.type, profile.localhostProfile) == wanted


@pytest.mark.parametrize(
    ("sent", "why"),
    [
        (annotated_pod("a", "strict"), "must be runtime/default, unconfined or localhost/NAME"),
        (annotated_pod("a", "unconfined", container="other"), "container not found"),
        (
            annotated_pod("a", "unconfined", field="RuntimeDefault"),
            "annotation and field must match",
        ),
    ],
)
async def test_a_wrong_annotation_is_refused(tmp_path: Path, sent: core.Pod, why: str) -> None:
    async with registry_lab(tmp_path) as cluster:
        with pytest.raises(ApiError, match=why):
            await cluster.create("pods", sent)


async def test_the_annotation_cannot_be_added_later(tmp_path: Path) -> None:
    async with registry_lab(tmp_path) as cluster:
        await cluster.create("pods", pod("a"))
        changed = cluster.copy("pods", "a")
        changed.metadata.annotations[PREFIX + changed.spec.containers[0].name] = "unconfined"
        with pytest.raises(ApiError, match="may not add, remove or update AppArmor"):
            await cluster.update("pods", changed)
