"""The tab Variables shows what each service gets, and what is stored. The nodes are hollow."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import admin_of, click, row, submit, threaded

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

PROJECT = """
name: shop
x-code: &code {image: "shop:1", restart: always, deploy: {update_config: {monitor: 1s}}}
services:
  web: {<<: *code, environment: {MODE: serve, SHARED: one}}
  worker: {<<: *code, environment: {MODE: work, SHARED: one, QUEUE: mail}}
"""


def rows_of(tab, table):
    return tab.page.get_by_role("table", name=table).locator("tbody tr")


def open_variables(tab, run, namespace):
    run("deploy", "-f", "-", stdin=PROJECT)
    tab.open(f"/applications/projects/{namespace}/shop?tab=variables")


@threaded
def test_each_service_has_its_own_variables(team):
    with admin_of(team) as (admin, run):
        page = admin.page
        open_variables(admin, run, team.namespace)
        expected = ("MODEweb•", "MODEworker•", "QUEUEworker•", "SHAREDweb, worker•")
        expect(rows_of(admin, "Variables")).to_have_text([*map(re.compile, expected)])
        web, worker = (row(admin, "Variables", f"MODE{name}") for name in ("web", "worker"))
        click(worker, "Show MODE")
        expect(worker.locator("code").last).to_have_text("work")
        click(web, "Show MODE")
        click(web, "Change MODE")
        expect(page.get_by_role("dialog")).to_contain_text("only for web.")
        page.get_by_label("New value").fill("debug")
        admin.inspect("variable-change")
        submit(page, "Set and release")
        expect(web.locator("code").last).to_have_text("debug")
        assert run("app", "variables", "MODE", "--service=worker") == "work\n"


@threaded
def test_the_undo_of_one_service_shows_in_its_variables(team):
    with admin_of(team) as (admin, run):
        page = admin.page
        open_variables(admin, run, team.namespace)
        run("app", "set", "SHARED=two")
        admin.open(f"/applications/deployments.apps/{team.namespace}/worker")
        click(page, "Undo")
        submit(page, "Roll back to revision 1")
        admin.open(f"/applications/projects/{team.namespace}/shop?tab=variables")
        for service, value in (("worker", "one"), ("web", "two")):
            shared = row(admin, "Variables", f"SHARED{service}")
            click(shared, "Show SHARED")
            expect(shared.locator("code").last).to_have_text(value)


@threaded
def test_variables_are_staged_discarded_and_released(team):
    with admin_of(team) as (admin, run):
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        open_variables(admin, run, team.namespace)
        click(page, "Set variables")
        dialog.get_by_label("Variables", exact=True).fill("COLOR=red")
        dialog.get_by_label("Names that get a random value").fill("SECRET_KEY")
        dialog.get_by_label("Only stage it").check()
        admin.inspect("variables-set")
        submit(page, "Stage")
        run("app", "set", "--stage", "MISTAKE=1")
        admin.shows("3 staged variables")
        expect(row(admin, "Variables", "COLOR")).to_have_count(0)
        admin.inspect("variables-staged")
        click(page, "Discard MISTAKE")
        submit(page, "Discard")
        admin.shows("2 staged variables")

        click(page, "Release now")
        submit(page, "Release")
        expected = [re.compile("COLORReleased"), re.compile("SECRET_KEYReleased")]
        expect(rows_of(admin, "Stored")).to_have_text(expected)
        key = row(admin, "Variables", "SECRET_KEYweb, worker")
        click(key, "Show SECRET_KEY")
        expect(key).to_contain_text(run("app", "variables", "SECRET_KEY").strip())
        admin.inspect("variables-stored")
