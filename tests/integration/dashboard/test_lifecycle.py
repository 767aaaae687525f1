"""An application's page restarts, stops, starts and scales its services. The nodes are hollow."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import admin_of, click, row, submit, threaded

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

PROJECT = """
name: shop
services:
  web:
    image: shop:1
    restart: always
    x-holdfast: {hosts: [lifecycle.example], port: 8080, issuer: none}
  db: {image: "postgres:17", restart: always, volumes: [data:/data:nocopy]}
  report: {image: "shop:1", x-holdfast: {schedule: "@yearly"}}
volumes: {data: }
"""


@threaded
def test_services_are_controlled_and_maintenance_is_switched(team):
    with admin_of(team) as (admin, run):
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        run("compose", "-n", team.namespace, "-f", "-", "up", "--detach", stdin=PROJECT)
        admin.open(f"/applications/projects/{team.namespace}/shop")
        web, db, report = (
            row(admin, "Services", re.compile(f"^{name}")) for name in ("web", "db", "report")
        )

        click(page, "Scale: db")
        click(dialog, "One more")
        click(dialog, "Scale")
        expect(dialog.get_by_role("alert")).to_contain_text("destroys a database")
        admin.inspect("service-scale-refused")
        click(dialog, "Cancel")
        click(page, "Scale: web")
        dialog.get_by_label("Replicas").fill("3")
        submit(page, "Scale")
        expect(web).to_contain_text("of 3 pods")
        click(page, "Restart: db")
        submit(page, "Restart")
        assert "restartedAt" in run("get", "deployment/db", "-oyaml")

        click(page, "Stop all")
        submit(page, "Stop")
        for service in (web, db, report):
            expect(service).to_contain_text("Stopped")
        click(page, "Start: web")
        submit(page, "Start")
        expect(web).to_contain_text("of 3 pods")
        expect(db).to_contain_text("Stopped")

        click(page, "Maintenance")
        dialog.get_by_label("Addresses").fill("office")
        click(dialog, "Begin maintenance")
        expect(dialog.get_by_role("alert")).to_contain_text("not an address")
        dialog.get_by_label("Addresses").fill("192.0.2.0/24")
        submit(page, "Begin maintenance")
        admin.shows("lifecycle.example get the maintenance page", "192.0.2.0/24")
        assert "is in maintenance" in run("app", "status")
        admin.inspect("project-stopped")
        click(page, "End maintenance")
        submit(page, "End")
        expect(page.get_by_role("main")).not_to_contain_text("maintenance page")
        click(page, "Start all")
        submit(page, "Start")
        expect(db).to_contain_text("1 of 1")
        expect(report).to_contain_text("@yearly")

        db.get_by_role("link").click()
        click(page, "Scale")
        click(dialog, "One more")
        click(dialog, "Scale")
        expect(dialog.get_by_role("alert")).to_contain_text("destroys a database")
