"""Cancelled forms, conflicting edits and a failed sign-out, in a cluster with hollow nodes."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import admin_of, click, in_thread, row, tab_of, threaded
from tests.machines.light.browsers import chromium

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

DELAY_ACTIONS = """() => {
    const send = WebSocket.prototype.send, held = [];
    WebSocket.prototype.send = function (text) {
        text.includes('"grant-role"') ? held.push([this, text]) : send.call(this, text);
    };
    window.deliver = () => held.splice(0).forEach(([socket, text]) => send.call(socket, text));
}"""


@threaded
def test_cancelling_a_waiting_form_says_that_it_is_too_late(hollow):
    with chromium() as browser, tab_of(browser, hollow) as admin:
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        admin.open("/users")
        page.evaluate(DELAY_ACTIONS)

        def send_form(name):
            click(page, "Grant a role")
            dialog.get_by_label("Name", exact=True).fill(name)
            click(dialog, "Grant")

        ways = {
            "button": lambda: click(dialog, "Cancel"),
            "cross": lambda: click(dialog, "Close"),
            "escape": lambda: [page.keyboard.press("Escape") for _ in range(3)],
            "beside": lambda: page.mouse.click(2, 2),
        }
        for name, cancel in ways.items():
            send_form(name)
            cancel()
            expect(dialog.get_by_role("alert")).to_contain_text("too late to cancel")
            page.evaluate("deliver()")
            expect(dialog).to_have_count(0)
            expect(row(admin, "Users", name)).to_be_visible()

        send_form("button")
        click(dialog, "Cancel")
        admin.inspect("too-late")
        click(dialog, "Continue in the background")
        page.evaluate("deliver()")
        expect(page.locator(".toast.bad")).to_contain_text("already exists")
        click(page, "Grant a role")
        page.keyboard.press("Escape")
        expect(dialog).to_have_count(0)


@threaded
def test_a_click_beside_a_dialog_keeps_what_was_typed(hollow):
    with admin_of(hollow) as (admin, _):
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        admin.open("/users")
        click(page, "Grant a role")
        page.mouse.click(2, 2)
        expect(dialog).to_have_count(0)
        # The second half of this double click lands beside the dialog.
        page.get_by_role("button", name="Grant a role").dblclick()
        dialog.get_by_label("Name", exact=True).fill("typed")
        page.mouse.click(2, 2)
        expect(dialog.get_by_label("Name", exact=True)).to_have_value("typed")
        click(dialog, "Cancel")
        expect(dialog).to_have_count(0)


@threaded
def test_a_conflict_stops_apply_and_shows_what_would_be_lost(hollow):
    def run(*words):
        return in_thread(hollow.run, *words, "-n", "default")

    def append(text):
        page.locator(".cm-editor [contenteditable=true]").get_by_text("hosts:").click()
        page.keyboard.press("End")
        page.keyboard.type(text)
        click(page, "Review changes")

    run("create", "configmap", "site", "--from-literal=hosts=shop")
    with chromium() as browser, tab_of(browser, hollow) as admin:
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        admin.open("/resources/configmaps/default/site?tab=yaml")
        append(",mine")
        expect(dialog).to_contain_text("Apply your changes")
        run("patch", "configmap/site", "-p", "data: {hosts: 'shop,theirs'}")
        click(dialog, "Apply")
        expect(dialog.filter(has_text="Their change of data.hosts")).to_contain_text("theirs")
        admin.inspect("editor-conflict")
        click(dialog, "Edit the current version")
        admin.shows("Your change of data.hosts is not in the current version")
        admin.inspect("editor-rebased")
        append(",mine")
        click(dialog, "Apply")
        expect(dialog).to_have_count(0)
    assert run("get", "configmap/site", "-o=jsonpath={.data.hosts}") == "shop,theirs,mine"


@threaded
def test_a_failed_sign_out_says_so_and_can_be_repeated(hollow):
    with chromium() as browser, tab_of(browser, hollow) as admin:
        page = admin.page
        token = page.evaluate("localStorage.getItem('holdfast.token')")
        page.route("**/api/logout", lambda route: route.fulfill(status=503, body="no leader"))
        click(page, "Sign out")
        admin.shows("Signing out has failed. No leader.")
        admin.inspect("sign-out-failed")
        assert page.evaluate("localStorage.getItem('holdfast.token')") is None
        page.unroute("**/api/logout")
        with page.expect_response("**/api/logout"):
            click(page, "Try again")
        expect(page.get_by_role("main")).not_to_contain_text("Signing out")
        assert "status of 503" in admin.errors.pop()
    assert "has ended" in in_thread(hollow.refused, "auth", "whoami", f"--token={token}")
