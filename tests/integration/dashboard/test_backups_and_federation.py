"""The pages Backups and Federation, and their problems, in two clusters with hollow nodes."""

from __future__ import annotations

import contextlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.cli.federated import federated_clusters
from tests.integration.dashboard.tabs import admin_of, click, row, tab_of, threaded
from tests.machines.light.browsers import chromium

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def clusters(tmp_path_factory):
    directory = tmp_path_factory.mktemp("federation")
    (password := directory / "password").write_text("correct horse")

    def start():
        clusters = stack.enter_context(federated_clusters(directory, "eu", "us"))
        eu, repository = clusters["eu"], str(directory / "repository")
        eu.run("backup", "repository", "add", "main", repository, f"--password-file={password}")
        eu.eventually("serviceexports", "get", "customresourcedefinitions")
        eu.run("apply", "-f", str(Path(__file__).with_name("federated.yaml")))
        return clusters

    # The clusters' processes end with the thread that started them.
    with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as stack:
        yield thread.submit(start).result()


@threaded
def test_an_administrator_takes_a_backup_and_a_tenant_finds_it(clusters):
    with chromium() as browser:
        with tab_of(browser, clusters["us"]) as admin:
            admin.page.get_by_role("link", name="Backups", exact=True).click()
            admin.shows("Nothing is backed up regularly", "No backups yet", "No repository yet")
            admin.inspect("backups-empty")

        with tab_of(browser, clusters["eu"]) as admin:
            page, dialog = admin.page, admin.page.get_by_role("dialog")
            admin.open("/backups")
            expect(row(admin, "Schedules", "yearly")).to_contain_text("None yet")
            expect(row(admin, "Repositories", "offsite")).to_contain_text("Degraded")
            click(page, "Back up now with yearly")
            click(dialog, "Back up")
            expect(dialog).to_have_count(0)
            click(page, "Back up now")
            expect(dialog.get_by_label("Repository")).to_have_text("main")
            dialog.get_by_label("Contents").select_option("kube-public")
            admin.inspect("backup-now")
            click(dialog, "Back up")
            expect(row(admin, "Backups", "manual-")).to_contain_text("kube-public · main")
            for text in ("Completed", "0 saved, 1 skipped", "1 warning"):
                expect(row(admin, "Backups", "yearly-")).to_contain_text(text)
            expect(row(admin, "Schedules", "yearly")).to_contain_text(" ago")
            admin.inspect("backups")
            row(admin, "Backups", "yearly-").get_by_role("link").click()
            click(page, "Delete")
            expect(dialog).to_contain_text("data is deleted from its repository")

        with tab_of(browser, clusters["eu"], "tenant") as tenant:
            tenant.open("/backups?ns=team")
            name = row(tenant, "Backups", "yearly-").locator("strong").inner_text()
            for text in ("manual-", "Back up now", "Repositories"):
                expect(tenant.page.get_by_role("main")).not_to_contain_text(text)
            click(tenant.page, f"Restore {name}")
            tenant.shows(f"holdfast restore {name} -n team", "team/unused")
            tenant.inspect("backups-tenant")

        with tab_of(browser, clusters["eu"], "stranger") as stranger:
            stranger.open("/federation")
            stranger.shows("You do not have access")
            sections = stranger.page.get_by_role("navigation", name="Sections")
            expect(sections.get_by_role("link")).to_have_text(["Overview", "Changes", "All kinds"])


@threaded
def test_a_backup_is_deleted_unless_its_repository_is_read_only(clusters):
    def set_read_only(value):
        run("patch", "backuprepository/main", "--type=merge", "-p", f"spec: {{readOnly: {value}}}")

    with admin_of(clusters["eu"]) as (admin, run):
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        run("backup", "create", "doomed", "--repository=main", "-n", "kube-node-lease")
        admin.open("/resources/backups.holdfast.dev/-/doomed")
        set_read_only("true")
        try:
            click(page, "Delete")
            expect(dialog.get_by_role("alert")).to_contain_text("read-only repository")
            expect(dialog.get_by_role("button", name="Delete")).to_be_disabled()
            admin.inspect("backup-not-deletable")
            click(dialog, "Cancel")
        finally:
            set_read_only("false")
        click(page, "Delete")
        click(dialog, "Delete")
        admin.shows("This Backup does not exist.")


@threaded
def test_members_placements_services_and_their_problems(clusters):
    with chromium() as browser, tab_of(browser, clusters["eu"]) as admin:
        admin.page.get_by_role("link", name="Federation", exact=True).click()
        expect(row(admin, "Members", "site=eu")).to_contain_text("CoordinatorThis cluster")
        expect(row(admin, "Members", "site=us")).to_contain_text("Reachable")
        expect(row(admin, "Placements", "Healthy")).to_contain_text("us 3/3 objects, 2/2 pods")
        shared = row(admin, "Shared Services", "web.shop.svc.clusterset.local")
        expect(shared).to_contain_text("us 0/0 endpoints")  # Hollow pods are in no pod range.
        admin.inspect("federation")
        clusters.cut_off("us")
        try:
            expect(row(admin, "Members", "site=us")).to_contain_text("Silent")
            expect(row(admin, "Placements", "us silent")).to_contain_text("4/4 pods")
            expect(shared).to_contain_text("us silent")
            admin.inspect("federation-silent")
            admin.open("/")
            for name, text in (
                ("us", "holdfast federation remove us"),
                ("nowhere", "Stalled"),
                ("offsite", "default/lost"),
                ("old-data", "Restore failed"),
                ("astray", "Failed"),
            ):
                heading = admin.page.get_by_role("heading", name=name, exact=True)
                expect(admin.page.get_by_role("article").filter(has=heading)).to_contain_text(text)
            admin.inspect("federation-problems")
        finally:
            clusters.heal()


@threaded
def test_a_drain_names_the_volumes_that_stay_and_the_palette_finds_the_kinds(clusters):
    with chromium() as browser, tab_of(browser, clusters["eu"]) as admin:
        page = admin.page
        admin.open("/resources/pods?ns=default")
        admin.shows("Running")
        admin.open("/resources/nodes/-/node-0")
        click(page, "Drain")
        page.get_by_label("--force").check()
        expect(page.get_by_label("Volumes that stay")).to_have_text("default/data")
        admin.shows("holdfast drain node-0 --move-volumes --ignore-daemonsets --force")
        admin.inspect("drain-volumes")
        click(page, "Cancel")
        expect(page.get_by_role("dialog")).to_have_count(0)
        for title in ("Backup Schedules", "Volume Snapshots", "Volume Moves", "Service Exports"):
            page.keyboard.press("Control+k")
            page.get_by_role("combobox", name="Go to").fill(title)
            page.keyboard.press("Enter")
            expect(page.get_by_role("heading", level=1)).to_have_text(title.replace(" ", ""))
