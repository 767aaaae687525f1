"""A search finds what its page shows. The cluster has hollow nodes."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import admin_of, click, threaded
from tests.support.objects import documents

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

PODS = {
    "first": ({"app": "api", "tier": "back"}, "node-0"),
    "second": ({"app": "api-v2", "tier": "back"}, "node-1"),
    "third": ({"app": "a"}, "nowhere"),
}
"""The labels and the node of each pod."""


def pod(name, labels, node):
    spec = {
        "nodeSelector": {"kubernetes.io/hostname": node},
        "containers": [{"name": "main", "image": "shop:1"}],
    }
    metadata = {"name": name, "labels": labels}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def create_pods(run):
    run("apply", "-f", "-", stdin=documents(*(pod(name, *PODS[name]) for name in PODS)))


def finds(tab, expected):
    """Assert which rows each search leaves. No two neighbors may have the same result."""
    for search, names in expected.items():
        tab.page.get_by_role("searchbox").fill(search)
        patterns = [re.compile(rf"^\s*{name}") for name in names]
        expect(tab.page.locator("table.virtual [data-item]")).to_have_text(patterns)


@threaded
def test_every_form_of_a_selector_is_one(team):
    with admin_of(team) as (admin, run):
        create_pods(run)
        admin.open(f"/resources/pods?ns={team.namespace}")
        expected = {
            "app = api": ["first"],
            "app in (a)": ["third"],
            "app=api, tier=back": ["first"],
            "app notin (api), tier": ["second"],
            "!tier": ["third"],
        }
        finds(admin, expected)
        admin.open("/nodes")
        finds(admin, {"kubernetes.io/hostname = node-1": ["node-1"]})


@threaded
def test_a_status_a_node_an_image_and_a_message_are_found(team):
    with admin_of(team) as (admin, run):
        create_pods(run)
        run("create", "deployment", "web", "--image=storefront:7")
        run("create", "deployment", "idle", "--image=idle", "--replicas=0")
        admin.open(f"/resources/pods?ns={team.namespace}")
        finds(
            admin,
            {"pending third": ["third"], "back node-1": ["second"], "running first": ["first"]},
        )
        admin.open(f"/applications?ns={team.namespace}")
        finds(admin, {"storefront": ["web"], "suspended": ["idle"], "app=web": ["web"]})
        admin.open(f"/resources/events?ns={team.namespace}")
        admin.page.get_by_role("searchbox").fill("scaled up replica set")
        rows = admin.page.locator("table.virtual tbody tr:not(.gap)")
        expect(rows).to_have_text([re.compile("Scaled up replica set web-")])


@threaded
def test_older_changes_are_paged_and_searched(team):
    names = [f"setting-{number:03}" for number in range(120)]
    head = {"apiVersion": "v1", "kind": "ConfigMap"}
    with admin_of(team) as (admin, run):
        page, changes = admin.page, admin.page.locator(".change")
        run("create", "configmap", "oldest", "--from-literal=color=red")
        run("patch", "configmap/oldest", "-p", "data: {color: mauve}")
        run("apply", "-f", "-", stdin=documents(*(head | {"metadata": {"name": n}} for n in names)))
        admin.open(f"/changes?ns={team.namespace}")
        expect(changes).to_have_count(100)
        click(page, "Older")
        expect(changes).to_have_count(22)
        expect(page.get_by_role("button", name="Older")).to_be_disabled()
        admin.inspect("changes-older")
        click(page, "Newest")
        expect(changes).to_have_count(100)
        page.get_by_role("searchbox").fill("Mauve")
        expect(changes).to_have_text([re.compile("oldest.*data.color", re.DOTALL)])
