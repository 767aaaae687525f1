"""Test image pulls: the pod's credentials, access to private images, and the recorded Events.

Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import random
import re
from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.images import ImagePuller
from holdfast.node.images.pull_records import SALTED, PullRecords
from holdfast.node.machine import events
from holdfast.node.timers import SteadyClock
from holdfast.runtime.hollow import INSTANT, HollowMachine, consecutive_addresses
from holdfast.runtime.hollow_runtime import HollowRuntime
from holdfast.runtime.interface import ContainerRuntimeError, RegistryCredentials
from tests.node.agent.harness import FakeObjectCache
from tests.node.images.pull_secrets import secret

PRIVATE = "localhost/private:1"
PULLER = RegistryCredentials("puller", "hunter2")
"""The credentials that the registry requires for the private image."""


def pod(*secrets: str) -> core.Pod:
    """Return a pod that runs the private image and has these imagePullSecrets."""
    message = core.Pod()
    message.metadata.namespace = "default"
    message.spec.containers.add(name="main", image=PRIVATE)
    for name in secrets:
        message.spec.imagePullSecrets.add(name=name)
    return message


class PullerHarness:
    """An image puller on a hollow node without images. It records the Events of its pods.

    The Secret "right" holds valid credentials, "wrong" holds another user's, and "broken" is
    malformed. No other Secret exists. `records` is the file in which the puller keeps its record
    of pulls across agent restarts.
    """

    def __init__(self, records: Path | None = None) -> None:
        rng = random.Random(1)
        self.machine = HollowMachine(
            rng, consecutive_addresses(1), frozenset(), private={PRIVATE: PULLER}
        )
        objects = FakeObjectCache(SteadyClock())
        for name, user in (("wrong", "other"), ("right", PULLER.username)):
            auths = {"localhost": {"username": user, "password": PULLER.password}}
            objects.found["secrets", name] = secret(auths, name=name)
        objects.found["secrets", "broken"] = secret("text", name="broken")
        self.runtime, self.objects = (
            HollowRuntime(self.machine, SteadyClock(), INSTANT, rng),
            objects,
        )
        self.images = ImagePuller(self.runtime, objects, records)
        self.recorded: list[tuple[str, str, str]] = []

    async def ensure(self, target_pod: core.Pod) -> events.Event:
        return await self.images.ensure(
            target_pod, target_pod.spec.containers[0], lambda *event: self.recorded.append(event)
        )


@pytest.fixture
async def puller() -> PullerHarness:
    return PullerHarness()


async def test_credentials_are_tried_in_order(puller: PullerHarness) -> None:
    ready = await puller.ensure(pod("late", "wrong", "", "right"))
    assert isinstance(ready, events.ImageReady)
    pattern = rf'Successfully pulled image "{PRIVATE}" in \d+m?s \(\d+m?s including waiting\)\. '
    assert re.fullmatch(pattern + r"Image size: 1048576 bytes\.", ready.message)
    assert [reason for _, reason, _ in puller.recorded] == [
        "FailedToRetrieveImagePullSecret",
        "Pulling",
    ]
    assert "secrets (late); attempting" in puller.recorded[0][2]


@pytest.mark.parametrize(
    ("secrets", "cause"),
    [((), "401"), (("wrong",), "401"), (("right", "broken"), 'secret "broken" does not hold')],
)
async def test_failed_pull_reports_the_cause(
    puller: PullerHarness, secrets: tuple[str], cause: str
) -> None:
    failed = await puller.ensure(pod(*secrets))
    assert isinstance(failed, events.ImageFailed)
    assert failed.reason == "ErrImagePull"
    assert cause in failed.message
    assert PULLER.password not in failed.message


async def test_a_private_image_is_available_only_to_pods_with_its_credentials(
    tmp_path: Path,
) -> None:
    records = tmp_path / "pulls.json"
    puller = PullerHarness(records)
    assert (await puller.ensure(pod("wrong", "right"))).pulled
    puller.images = ImagePuller(puller.runtime, puller.objects, records)  # The agent restarts.
    assert not (await puller.ensure(pod("right"))).pulled
    image_id = (await puller.runtime.image_status(PRIVATE)).id
    for secrets, policy, image, reason in (
        ((), "IfNotPresent", PRIVATE, "ErrImagePull"),
        (("wrong",), "IfNotPresent", PRIVATE, "ErrImagePull"),
        ((), "Never", PRIVATE, "ErrImageNeverPull"),
        ((), "Never", image_id, "ErrImageNeverPull"),
    ):
        other = pod(*secrets)
        other.spec.containers[0].imagePullPolicy, other.spec.containers[0].image = policy, image
        assert (await puller.ensure(other)).reason == reason
    assert PULLER.password not in records.read_text()


async def test_a_container_restarts_while_its_secret_cannot_be_read(puller: PullerHarness) -> None:
    await puller.ensure(pod("right"))
    test_pod = pod("unreadable")
    previous_image_ref = (await puller.runtime.image_status(PRIVATE)).reference
    ready = await puller.images.ensure(
        test_pod, test_pod.spec.containers[0], lambda *_: None, previous_image_ref
    )
    assert isinstance(ready, events.ImageReady)


async def test_an_imported_image_is_available_to_every_pod(puller: PullerHarness) -> None:
    await puller.runtime.pull_image(PRIVATE, PULLER)
    assert not (await puller.ensure(pod())).pulled


async def test_a_name_that_has_meant_a_salted_image_is_refused_after_it_moves_on(
    tmp_path: Path,
) -> None:
    first = PullerHarness()
    await first.ensure(pod("right"))
    await first.images.check_origins([PRIVATE])
    status = await first.runtime.image_status(PRIVATE)
    assert status is not None
    records = PullRecords(tmp_path / "records")
    await records.grant(status.id, "holdfast.internal/shop/web:1", [SALTED], intended=False)
    images = ImagePuller(first.runtime, first.objects, tmp_path / "records")
    for _ in range(2):
        with pytest.raises(ContainerRuntimeError, match="belongs to a namespace"):
            await images.check_origins([PRIVATE])
        await first.runtime.remove_image(status.id)
