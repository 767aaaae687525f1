"""The Application that docs/reference/applications.md shows is released."""

import re

import yaml

from holdfast.applications.model import kinds
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import Shop
from tests.tidy.source import ROOT

PAGE = ROOT / "docs/reference/applications.md"


async def test_the_application_is_released():
    (text,) = re.findall(r"```yaml\n(.*?)```", PAGE.read_text(), re.DOTALL)
    shop, application = await Shop.create(), yaml.safe_load(text)
    application["metadata"]["namespace"] = "default"
    metadata = {"name": application["spec"]["valuesFrom"], "namespace": "default"}
    await shop.world.create("secrets", {"metadata": metadata, "stringData": {"PASSWORD": "pw"}})
    await shop.world.create(kinds.APPLICATIONS, application)
    await shop.world.settle()
    status = await shop.finish()
    assert (status.phase, status.message) == (ReleasePhase.SUCCEEDED, "")
    assert shop.variable("web", "PASSWORD") == "pw"
    assert shop.application.status.readyReplicas == 2
