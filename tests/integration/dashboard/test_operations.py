"""The pages Alerts, Upgrades and Certificates on a phone, in a cluster with hollow nodes."""

from __future__ import annotations

import contextlib
import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import confirm, in_thread, row, tab_of, tap, threaded
from tests.machines.light.browsers import browser_tab, chromium
from tests.support import hollow_cluster
from tests.support.alert_sinks import WebhookSink
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

TEAM = """
{apiVersion: v1, kind: Namespace, metadata: {name: team}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: viewer, namespace: team}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer, namespace: team}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: viewer, namespace: team}]
---
apiVersion: holdfast.dev/v1
kind: AlertConfiguration
metadata: {name: default}
spec: {fireAfterSeconds: 1, resolveAfterSeconds: 1, allowedCIDRs: [127.0.0.1/32]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reports, namespace: team}
spec:
  selector: {matchLabels: {app: reports}}
  template:
    metadata: {labels: {app: reports}}
    spec:
      containers: [{name: main, image: reports, resources: {requests: {memory: 900Ti}}}]
"""


@pytest.fixture
def cluster(tmp_path):
    # The control node's machine then counts as installed. Nothing performs its requests.
    (tmp_path / "machine/requests").mkdir(parents=True)
    with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as stack:
        yield thread.submit(stack.enter_context, hollow_cluster.hollow_cluster(tmp_path)).result()


def add_receiver(tab, button, url):
    tap(tab.page, button)
    field = tab.page.get_by_label("URL")
    field.fill("nonsense://example")
    tap(tab.page, "Test and add")
    expect(field).to_have_attribute("aria-invalid", "true")
    tab.inspect("alerts-add")
    field.fill(url)
    confirm(tab.page, "Test and add")


def link_of_alert(hook):
    """Wait for the alert about the team's Deployment, and return its link."""

    def links():
        return [item.fields["link"] for item in hook.received if "team/reports" in item.title]

    until(links, "the alert has arrived")
    return links()[0]


@threaded
def test_an_alert_is_received_opened_silenced_and_resolved(cluster):
    in_thread(cluster.run, "apply", "-f", "-", stdin=TEAM)
    with (
        WebhookSink("127.0.0.1") as hook,
        chromium() as browser,
        tab_of(browser, cluster, phone=True) as admin,
    ):
        page = admin.page
        admin.open("/alerts?alert=gone")
        admin.shows("no longer kept", "Nobody is notified")
        admin.inspect("alerts-empty")
        add_receiver(admin, "Add a receiver", hook.url)
        admin.open(link_of_alert(hook).partition("#")[2])
        alert = page.get_by_role("article").first
        expect(alert).to_contain_text(re.compile("reportsFiring.*sent to webhook.*memory"))
        admin.inspect("alerts")
        tap(alert, "Silence")
        page.get_by_label("Comment").fill("<b>ordered memory</b>")
        admin.inspect("alerts-silence")
        confirm(page, "Silence")
        expect(alert).to_contain_text("Silenced")
        tap(row(admin, "Silences", "<b>ordered memory</b>"), "End")
        confirm(page, "End")
        in_thread(cluster.run, "delete", "-n", "team", "deployment/reports")
        expect(alert).to_contain_text("Resolved")
        admin.open("/alerts")
        expect(row(admin, "Resolved", "reports")).to_contain_text("ago")

        add_receiver(admin, "Add a heartbeat", f"{hook.url}&beat=1")
        expect(row(admin, "Heartbeat", "Every 60s")).to_contain_text("Healthy")
        admin.inspect("alerts-resolved")
        for verb in ("Test", "Remove"):
            tap(row(admin, "Receivers", "webhook"), verb)
            confirm(page, verb)
        admin.shows("Nobody is notified")


@threaded
def test_a_teams_link_leads_through_the_login_to_its_alert(cluster):
    in_thread(cluster.run, "apply", "-f", "-", stdin=TEAM)
    token = in_thread(cluster.run, "create", "token", "-n", "team", "viewer").strip()
    origin = f"https://127.0.0.1:{cluster.port - 1}"
    with (
        WebhookSink("127.0.0.1") as hook,
        chromium() as browser,
        browser_tab(browser, origin, phone=True) as viewer,
    ):
        in_thread(cluster.run, "alerts", "add", hook.url, "-n", "team")
        viewer.open(link_of_alert(hook).partition("#")[2])
        viewer.page.get_by_label("Bearer token").fill(token)
        tap(viewer.page, "Sign in")
        viewer.shows("team of namespace team", "Firing", "Open the Deployment")
        changes = viewer.page.get_by_role("button", name=re.compile("Silence|Add|Test|Remove"))
        expect(changes).to_have_count(0)
        viewer.inspect("alerts-viewer")
        viewer.page.get_by_role("link", name="Open the Deployment").tap()
        viewer.shows("What is wrong")


@threaded
def test_a_window_is_set_and_an_upgrade_is_rolled_back(cluster):
    with chromium() as browser, tab_of(browser, cluster, phone=True) as admin:
        page = admin.page
        admin.open("/upgrades")
        admin.shows("No upgrade yet", "Not needed")
        admin.inspect("upgrades-empty")
        tap(page, "Set a window")
        (zone := page.get_by_label("Time zone")).fill("Mars")
        tap(page, "Save")
        expect(zone).to_have_accessible_description(re.compile("must be a time zone"))
        admin.inspect("upgrades-window")
        zone.fill("Europe/Berlin")
        confirm(page, "Save")
        tap(row(admin, "Windows", "Sun at 03:00 Europe/Berlin"), "Change")
        page.get_by_label("Days").select_option("")
        confirm(page, "Save")
        admin.shows("Every day at 03:00")

        [machine] = json.loads(in_thread(cluster.run, "get", "machines", "-ojson"))["items"]
        status = machine["status"]
        package = {"architecture": status["architecture"], "sha256": "0" * 64}
        spec = {
            "clusterID": status["clusterID"],
            "release": "9.0.0",
            "dataFormat": 99,
            "packages": [package],
        }
        upgrade = {
            "apiVersion": "holdfast.dev/v1",
            "kind": "ClusterUpgrade",
            "metadata": {"name": "upgrade-1"},
            "spec": spec,
        }
        in_thread(cluster.run, "create", "-f", "-", stdin=json.dumps(upgrade))
        admin.shows("Release 9.0.0Failed", "cannot upgrade itself", "Resume")
        expect(page.get_by_role("button", name="Finish")).to_have_count(0)
        admin.inspect("upgrades")
        tap(page, "Roll back")
        confirm(page, "Roll back")
        admin.shows("RolledBack")

        tap(page, "Reboot")
        confirm(page, "Reboot")
        tap(page, "Call off the reboot")
        confirm(page, "Call off")


@threaded
def test_a_key_is_rotated(cluster):
    with chromium() as browser, tab_of(browser, cluster, phone=True) as admin:
        admin.open("/certificates")
        admin.shows("No host has a certificate", "Certificate authority")
        tap(row(admin, "Cluster", "Token signing key"), "Rotate")
        admin.inspect("certificates-rotate")
        confirm(admin.page, "Rotate")
        admin.shows("The token signing key is being rotated")
        admin.inspect("certificates-rotating")
