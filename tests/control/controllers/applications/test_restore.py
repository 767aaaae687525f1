"""A restore brings back the revision that ran after an automatic rollback."""

from __future__ import annotations

import pytest

from holdfast.api import codec, kinds
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.objects import configuration
from holdfast.api.rollout import history, status
from tests.control.controllers.applications.application import FOLLOWING, SUPERVISED, Application
from tests.features.rollouts.releases import RESOURCES


def back_up(app: Application, resource: str) -> BackupContents:
    objects = {
        BulkKey(*entry.key): codec.to_json(entry.message)
        for name in (resource, "configmaps", "replicasets.apps", "controllerrevisions.apps")
        for entry in app.world.cache.list(name)
    }
    return BackupContents("b", objects, {})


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
    *sources, item = plan.prepare(back_up(app, resource), RestoreScope()).items
    template = codec.from_json(kinds.message_of(resource), item.tree)[0].spec.template
    ((_, name),) = configuration.used_keys(template)
    assert template == configuration.renamed(good, {("configmaps", "settings"): name})
    assert [s.tree["data"]["color"] for s in sources if s.key.name == name] == ["red"]
    assert (name == "settings") == (color == "red")
    assert "last good revision" in item.note


@pytest.mark.parametrize("ends_badly", [False, True])
async def test_an_undo_after_a_restore_has_the_earlier_configuration(ends_badly: bool) -> None:
    resource, scope = "deployments.apps", RestoreScope()
    app = await Application.start(resource, SUPERVISED | FOLLOWING)
    for color, action in [("blue", "promote-full"), ("bad", "abort")][: 1 + ends_badly]:
        await app.set_color(color)
        await app.run()
        await app.act(action)
        await app.run()
    contents = back_up(app, resource)
    prepared = plan.with_history(plan.prepare(contents, scope), contents, scope)
    assert not any(i.history_of for i in plan.decide(prepared, scope, contents.objects, ()).items)

    await app.world.delete(resource, "web")
    await app.run()
    for item in plan.decide(prepared, scope, back_up(app, resource).objects, ()).items:
        if item.action is plan.RestoreAction.CREATE:
            await app.world.create(item.key.resource, item.tree)
    await app.run()
    assert app.colors == {"blue": 4}
    replica_sets = [entry.message for entry in app.world.cache.list("replicasets.apps")]
    revisions = status.replica_set_revisions(app.workload, replica_sets)
    tree = history.pod_template(status.find_revision(app.workload, revisions, 0))
    template, _ = codec.from_json(type(app.workload.spec.template), tree)
    await app.world.change(resource, "web", lambda new: new.spec.template.CopyFrom(template))
    await app.run()
    await app.act("promote-full")
    await app.run()
    assert app.colors == {"red": 4}
