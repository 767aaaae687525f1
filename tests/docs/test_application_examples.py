"""The manual's Application, and its patch for a site, do what the pages say."""

import json
import re

import yaml

from holdfast.api import codec
from holdfast.api.applications.v1.applications_pb2 import Application
from holdfast.api.features.applications import kinds
from holdfast.api.features.applications.records import ReleasePhase
from holdfast.api.patches.strategic import strategic_patch
from tests.support.releases import NAME, Shop
from tests.tidy.source import ROOT


def quoted(page, pattern):
    (text,) = re.findall(pattern, (ROOT / "docs" / page).read_text(), re.DOTALL)
    return text


async def test_the_application_is_released():
    shop = await Shop.create()
    application = yaml.safe_load(quoted("reference/applications.md", r"```yaml\n(.*?)```"))
    application["metadata"]["namespace"] = "default"
    metadata = {"name": application["spec"]["valuesFrom"], "namespace": "default"}
    await shop.world.create("secrets", {"metadata": metadata, "stringData": {"PASSWORD": "pw"}})
    await shop.world.create(kinds.APPLICATIONS, application)
    await shop.world.settle()
    status = await shop.finish()
    assert (status.phase, status.message) == (ReleasePhase.SUCCEEDED, "")
    assert shop.variable("web", "PASSWORD") == "pw"
    assert shop.application.status.readyReplicas == 2


async def test_a_site_keeps_the_order_that_was_patched():
    def strategy():
        return shop.live["Deployment", NAME]["spec"]["strategy"]["type"]

    shop = await Shop.create()
    await shop.deploy_site("app:1", host="shop.test", volumes=["/media"])
    await shop.finish()
    assert strategy() == "Recreate"
    patch = quoted("guides/deploy.md", r"patch application/web -p '(.*?)'").replace("web", NAME)
    tree = strategic_patch(codec.to_json(shop.application), json.loads(patch), Application)
    patched, _ = codec.from_json(Application, tree)
    await shop.world.change(kinds.APPLICATIONS, NAME, lambda each: each.CopyFrom(patched))
    await shop.world.settle()
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED
    assert strategy() == "RollingUpdate"
    await shop.deploy_site("app:2", volumes=["/media"])
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED
    assert strategy() == "RollingUpdate"
