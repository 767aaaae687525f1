"""Test every page of the dashboard, as an administrator and as a viewer of one namespace."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.machines.light.browsers import BrowserTab
from tests.support.cluster import Cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

WEB = "/applications/deployments.apps/shop/web"
CHECKOUT = "/applications/deployments.apps/shop/checkout"
DB_POD = "/resources/pods/shop/db-0"
PAGES = {
    "applications": ("/applications", "checkout", "StatefulSet in shop"),
    "application": (WEB, "Ingress", "shop.example", "ReplicaSet", "Good requests", "Memory"),
    "application-failing": (CHECKOUT, "What is wrong", "PAYMENTS_URL has no scheme", "Rollout"),
    "application-stateful": ("/applications/statefulsets/shop/db", "data-db-0"),
    "application-graphs": (f"{WEB}?tab=graphs&since=5m", "Network", "Suggested requests"),
    "application-graphs-by-pod": (f"{WEB}?tab=graphs&since=5m&by=pod", "Network (received)"),
    "application-logs": (f"{CHECKOUT}?tab=logs", "paid in"),
    "application-history": (f"{CHECKOUT}?tab=history", "dana", "data.PAYMENTS_URL"),
    "application-events": (f"{CHECKOUT}?tab=events", "ScalingReplicaSet"),
    "application-yaml": (f"{WEB}?tab=yaml", "kind: Deployment"),
    "pods": ("/resources/pods", "db-0", "Running"),
    "pod": (DB_POD, "StatefulSet db", "localhost/holdfast-demo:1", "PodScheduled"),
    "pod-graphs": (f"{DB_POD}?tab=graphs", "Memory"),
    "pod-describe": (f"{DB_POD}?tab=describe", "Namespace:"),
    "service": ("/resources/services/shop/web", "app=web"),
    "configmap": ("/resources/configmaps/shop/settings", "Corner shop"),
    "events": ("/resources/events?q=checkout", "Reason"),
    "kinds": ("/resources", "NetworkPolicies"),
    "changes": ("/changes?ns=shop", "dana"),
    "logs": ("/logs?ns=shop", "200 OK"),
    "no-alerts": ("/alerts", "Nobody is notified"),
    "certificates": ("/certificates?ns=shop", "Applications of namespace shop"),
    "no-backups": ("/backups", "No backup"),
    "no-federation": ("/federation", "No Placements"),
    "empty": ("/resources/cronjobs?ns=shop", "No CronJobs"),
    "missing": ("/resources/pods/shop/nobody", "This Pod does not exist"),
    "unknown": ("/resources/nonsense", "There is no such page"),
}
"""For each page, its address and texts that it must show to both users."""


@pytest.mark.parametrize("user", ["admin", "viewer"])
def test_every_page_shows_its_content(request: pytest.FixtureRequest, user: str) -> None:
    tab: BrowserTab = request.getfixturevalue(user)
    for name, (fragment, *texts) in PAGES.items():
        tab.open(fragment)
        tab.shows(*texts)
        tab.inspect(f"{user}-{name}")


def test_the_overview_leads_with_causes(admin: BrowserTab) -> None:
    details = admin.page.get_by_role("button", name="Details of checkout").first
    if details.get_attribute("aria-expanded") == "false":
        details.click()
    admin.shows(
        "changed data.PAYMENTS_URL", "fatal: PAYMENTS_URL has no scheme", "reports", "Cluster load"
    )
    admin.inspect("admin-overview")
    admin.page.set_viewport_size({"width": 800, "height": 900})
    admin.inspect("admin-overview-narrow")
    assert admin.page.get_by_role("main").evaluate("main => main.scrollWidth <= main.clientWidth")
    admin.page.get_by_label("Namespace", exact=True).select_option("default")
    admin.shows("Everything is working")
    admin.inspect("admin-overview-healthy")


def test_a_viewer_sees_only_their_namespace(viewer: BrowserTab) -> None:
    viewer.shows("checkout", "Namespace shop")
    sections = viewer.page.get_by_role("navigation", name="Sections")
    expect(sections).to_contain_text("ConfigMaps")
    expect(sections).not_to_contain_text(re.compile("Nodes|Secrets|Users|Upgrades"))
    expect(viewer.page.get_by_role("main")).not_to_contain_text(re.compile("reports|Cluster load"))
    expect(viewer.page.get_by_label("Namespace", exact=True)).to_have_text("shop")
    viewer.inspect("viewer-overview")
    for fragment in (
        "/nodes",
        "/users",
        "/upgrades",
        "/deploy",
        "/resources/secrets",
        "/applications/deployments.apps/staging/reports",
    ):
        viewer.open(fragment)
        viewer.shows("You do not have access")
    viewer.inspect("viewer-forbidden")


def test_nodes_show_requests_beside_usage(admin: BrowserTab) -> None:
    admin.open("/nodes")
    row = admin.page.get_by_role("row").last
    expect(row).to_contain_text(re.compile(r"Requested[\d.]+ MiBUsed[\d.,]+ .iB"))
    admin.inspect("admin-nodes")
    row.click()
    admin.shows("Runtime", "allocatable")
    admin.inspect("admin-node")
    for title, text in (("Pods", "db-0"), ("Graphs", "Memory")):
        admin.page.get_by_role("tab", name=title).click()
        admin.shows(text)
        admin.inspect(f"admin-node-{title.lower()}")


def test_a_change_is_shown_as_a_waterfall(lab: Cluster, viewer: BrowserTab) -> None:
    lab.holdfast("rollout", "restart", "-n", "shop", "deployment/api")
    viewer.open("/applications/deployments.apps/shop/api?tab=trace")
    expect(viewer.page.get_by_role("table", name="Trace")).to_contain_text("Sandbox")
    viewer.inspect("viewer-application-trace")
