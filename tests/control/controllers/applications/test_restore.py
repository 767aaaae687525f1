"""A restore brings back the revision that ran after an automatic rollback."""

from __future__ import annotations

import pytest

from holdfast.api import codec, kinds
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.objects import configuration
from tests.control.controllers.applications.application import FOLLOWING, SUPERVISED, Application
from tests.control.controllers.rollouts.releases import RESOURCES


@pytest.mark.parametrize("resource", RESOURCES)
@pytest.mark.parametrize("annotations", [SUPERVISED, SUPERVISED | FOLLOWING])
@pytest.mark.parametrize("color", ["red", "bad"])
async def test_the_last_good_template_and_configuration_come_back(
    resource: str, annotations: dict[str, str], color: str
) -> None:
    app = await Application.start(resource, annotations)
    good = app.workload.spec.template
    await app.set_color(color)
    await app.world.change(
        resource, "web", lambda w: w.spec.template.spec.containers[0].args.append("bad")
    )
    await app.run()
    await app.act("abort")
    await app.run()
    assert app.colors == {"red": 4}
    objects = {
        BulkKey(*entry.key): codec.to_json(entry.message)
        for name in (resource, "configmaps", "replicasets.apps", "controllerrevisions.apps")
        for entry in app.world.cache.list(name)
    }
    *sources, item = plan.prepare(BackupContents("b", objects, {}), RestoreScope()).items
    template = codec.from_json(kinds.message_of(resource), item.tree)[0].spec.template
    ((_, name),) = configuration.used_keys(template)
    assert template == configuration.renamed(good, {("configmaps", "settings"): name})
    assert [s.tree["data"]["color"] for s in sources if s.key.name == name] == ["red"]
    assert (name == "settings") == (color == "red")
    assert "last good revision" in item.note
