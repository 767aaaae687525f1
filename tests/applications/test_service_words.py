"""Logs and diagnoses name an application's services, and none of Holdfast's own parts."""

from __future__ import annotations

import pytest

from holdfast.api import selectors
from holdfast.api.objects import application_helpers
from holdfast.api.rpc.v1.applications_pb2 import REPORT_PODS
from holdfast.applications.commands.app.containers import execute
from holdfast.applications.operations import status
from holdfast.applications.operations.logs import LogSelection
from tests.applications.world_client import application_of
from tests.support.releases import Shop, services


async def _shop():
    shop, described = await Shop.create(), services()
    described["db"] |= {"volumes": ["data:/data"], "tmpfs": ["/scratch"]}
    described["guest"] = described["worker"] | {"network_mode": "service:worker"}
    await shop.deploy(described)
    status = await shop.finish()
    assert status.phase == "Succeeded", status.message
    return shop


async def test_a_message_names_the_volumes_of_a_service() -> None:
    shop = await _shop()
    (pod,) = shop.pods("db")
    paths = {each.mountPath: each.name for each in pod.spec.containers[0].volumeMounts}
    for text, expected in {
        f'volume "{paths["/data"]}" (claim "shop-data") is full': 'volume "shop-data" is full',
        f'volume "{paths["/scratch"]}" is full': 'volume "/scratch" is full',
        'failed for volume "tools" : no space': 'failed for volume "setup files" : no space',
    }.items():
        assert application_helpers.reword(pod, text) == expected


async def test_logs_are_selected_and_attributed_by_service() -> None:
    shop = await _shop()
    application = await application_of(shop)
    report = await status.report(application, REPORT_PODS)
    selection = LogSelection(application, report, ["db", "guest"])
    selector = selectors.parse_labels(selection.request().label_selector)
    selected = [pod for pod in shop.pods() if selector.matches(pod.metadata.labels)]
    assert sorted(pod.metadata.name.partition("-")[0] for pod in selected) == ["db", "worker"]
    assert selection.service_of("db-5d4f8-x7k2p", "compose-volumes") == "db"
    assert selection.service_of("worker-5d4f8-x7k2p", "guest") == "guest"
    assert selection.service_of("worker-5d4f8-x7k2p", "worker") is None
    assert LogSelection(application, report, None).service_of("old-5d4f8-x7k2p", "old") == "old"


@pytest.mark.parametrize(
    "words",
    [
        "-n shop db pg_dump -n public -- -T",
        "db -n shop pg_dump -n public -- -T",
        "db -nshop -- pg_dump -n public -- -T",
        "-n shop -- db pg_dump -n public -- -T",
    ],
)
def test_exec_leaves_the_words_of_its_command_alone(words: str) -> None:
    with execute.make_context("exec", words.split()) as context:
        given = context.params
    assert (given["name"], given["no_tty"]) == ("db", False)
    assert given["arguments"] == ("pg_dump", "-n", "public", "--", "-T")
    assert "shop" in given.values()
