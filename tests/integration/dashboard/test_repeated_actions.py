"""A second tap, or Back, never takes an action back or repeats it. The nodes are hollow."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import admin_of, click, confirm, tap, threaded

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

DATABASE = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: db, labels: {app: db}}
spec:
  nodeSelector: {kubernetes.io/hostname: node-1}
  containers: [{name: main, image: db, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
# It keeps the drain waiting.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db}
spec: {minAvailable: 1, selector: {matchLabels: {app: db}}}
"""
PROJECT = """
name: shop
services:
  web: {image: "shop:1", restart: always}
  report: {image: "shop:1", volumes: [reports:/reports:nocopy], x-holdfast: {schedule: "@yearly"}}
volumes: {reports: }
"""
UNSCHEDULABLE = ("get", "node/node-1", "-o=jsonpath={.spec.unschedulable}")


@threaded
def test_a_second_tap_on_uncordon_does_not_cordon(hollow):
    with admin_of(hollow, phone=True) as (phone, run):
        page = phone.page
        run("cordon", "node-1")
        phone.open("/resources/nodes/-/node-1")
        place = page.get_by_role("button", name="Uncordon").bounding_box()
        tap(page, "Uncordon")
        expect(page.get_by_role("button", name="Cordon", exact=True)).to_be_visible()
        page.touchscreen.tap(place["x"] + 20, place["y"] + 20)
        phone.inspect("uncordon-twice")
        assert run(*UNSCHEDULABLE) != "true"


@threaded
def test_a_drain_on_a_phone_shows_its_warning_and_outlasts_back(team):
    with admin_of(team, phone=True) as (phone, run):
        page, dialog = phone.page, phone.page.get_by_role("dialog")
        run("apply", "-f", "-", stdin=DATABASE)
        run("wait", "pod/db", "--for=condition=Ready", "--timeout=90s")
        page.set_viewport_size({"width": 390, "height": 600})
        phone.open("/nodes")
        page.get_by_role("link", name="node-1").tap()
        tap(page, "Drain")
        dialog.get_by_label("--force").check()
        expect(dialog.get_by_text("1 volume would stay")).to_be_in_viewport(ratio=1)
        expect(dialog.get_by_label("Volumes that stay")).to_be_in_viewport(ratio=1)
        phone.inspect("drain-warning")
        try:
            tap(dialog, "Drain")
            expect(dialog.get_by_role("log")).to_contain_text("waiting")
            page.evaluate("history.back()")
            expect(dialog.get_by_role("alert")).to_contain_text("would stop the drain")
            phone.inspect("drain-back")
            assert page.evaluate("!dispatchEvent(new Event('beforeunload', {cancelable: true}))")
            run("delete", "poddisruptionbudget/db")
            expect(dialog).to_contain_text("The node is drained.")
            confirm(page, "Done")
            page.evaluate("history.back()")
            expect(page.get_by_role("heading", name="Nodes")).to_be_visible()
        finally:
            run("uncordon", "node-1")


@threaded
def test_a_task_that_runs_is_not_started_again(team):
    with admin_of(team) as (admin, run):
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        run("compose", "-n", team.namespace, "-f", "-", "up", "--detach", stdin=PROJECT)
        admin.open(f"/applications/projects/{team.namespace}/shop")
        click(page, "Run now: report")
        dialog.get_by_role("button", name="Run now").dblclick()
        page.get_by_role("link", name="Back", exact=True).click()
        click(page, "Run now: report")
        click(dialog, "Run now")
        expect(dialog.get_by_role("alert")).to_contain_text("eport is already running")
        assert len(run("get", "jobs", "-oname").split()) == 1


@threaded
def test_a_deletion_that_would_be_refused_is_not_offered(hollow):
    with admin_of(hollow) as (admin, _):
        dialog = admin.page.get_by_role("dialog")
        admin.open("/resources/namespaces/-/kube-system")
        click(admin.page, "Delete")
        expect(dialog).to_contain_text("kube-system cannot be deleted")
        expect(dialog.get_by_role("button", name="Delete")).to_be_disabled()
