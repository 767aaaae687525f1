"""Conformance tests for a container runtime's status, images and host networking.

The fixture `lab` is a `Lab`: the runtime under test, with helpers. The runtime already has the
image `lab.image`, and `lab.provide` adds another.
"""

from __future__ import annotations

import json

import pytest

from holdfast.runtime.interface import ContainerRuntimeError

OTHER = "localhost/other:1"


class StatusAndImages:
    """Everything that is independent of a container's lifecycle."""

    async def test_version_conditions_and_config(self, lab):
        assert (await lab.runtime.version()).name
        conditions = {condition.type: condition for condition in await lab.runtime.conditions()}
        assert conditions["RuntimeReady"].ok
        assert conditions["NetworkReady"].ok
        assert (await lab.runtime.setup()).cni_conf_dir.is_absolute()
        assert (await lab.runtime.image_directory()).is_dir()

    async def test_a_sandbox_on_the_hosts_network(self, lab):
        pod = lab.pod("host")._replace(host_network=True)
        sandbox = await lab.runtime.sandbox_status(await lab.runtime.run_sandbox(pod))
        assert sandbox.ready
        assert sandbox.ip == ""
        await lab.remove(sandbox.id)

    async def test_images(self, lab):
        runtime = lab.runtime
        image = await runtime.image_status(lab.image)
        assert image is not None
        assert image.id.startswith("sha256:")
        assert image.size_bytes > 0
        assert isinstance(json.loads(await runtime.image_config(image.id)), dict)
        assert lab.image in [tag for item in await runtime.list_images() for tag in item.tags]
        assert await runtime.image_status("localhost/none:1") is None
        with pytest.raises(ContainerRuntimeError):
            await runtime.pull_image("localhost/none:1")

    async def test_image_is_added_and_removed(self, lab):
        await lab.provide(OTHER)
        image = await lab.runtime.image_status(OTHER)
        assert image is not None
        assert await lab.runtime.image_status(image.id) is not None
        for _ in range(2):
            await lab.runtime.remove_image(image.id)
        assert await lab.runtime.image_status(OTHER) is None
        assert await lab.runtime.image_status(lab.image) is not None
