"""A field that the server has filled in is no edit, so describing it later warns of nothing."""

import pytest

from holdfast.applications.model.changes import DescribedObject, update_of


def deployment(**spec):
    metadata, spec["template"] = {"name": "web"}, {"spec": {"containers": [{"name": "web"}]}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize(("live_s", "warnings"), [(600, 0), (300, 1)])
def test_only_an_edited_value_is_reported_as_replaced(live_s, warnings):
    described = DescribedObject(deployment(progressDeadlineSeconds=900), deployment())
    update = update_of(described, deployment(progressDeadlineSeconds=live_s))
    assert update.after["spec"]["progressDeadlineSeconds"] == 900
    assert len(update.conflicts) == warnings
