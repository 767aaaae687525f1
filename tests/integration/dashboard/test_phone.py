"""Sign in on a phone, find the way by touch, deploy an image and add a user."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import confirm, row, tap
from tests.machines.light.browsers import ORIGIN, browser_tab
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


@pytest.fixture
def phone(lab, browser):
    """The administrator's phone, into which a login link was pasted."""
    with browser_tab(browser, phone=True) as tab:
        tab.sign_in(next(word for word in lab.holdfast("dashboard").split() if "#/login" in word))
        yield tab


def test_a_scanned_code_leads_to_the_page_that_asked_for_a_login(admin, browser):
    admin.page.get_by_role("button", name="Sign in on a phone").click()
    dialog = admin.page.get_by_role("dialog")
    dialog.get_by_label("Address").fill(ORIGIN)
    dialog.get_by_role("button", name="Show the code").click()
    link = dialog.locator("pre").inner_text()
    admin.inspect("phone-code")
    with browser_tab(browser, phone=True) as phone:
        phone.open("/resources/deployments.apps/shop/checkout")
        phone.shows("holdfast dashboard --qr")
        scanned = phone.page.context.new_page()
        scanned.goto(link)
        for page in (scanned, phone.page):
            expect(page.get_by_role("heading", name="checkout")).to_be_visible()


def test_the_drawer_and_a_long_list_work_by_touch(phone):
    page = phone.page
    tap(page, "Menu")
    phone.inspect("drawer")
    page.get_by_role("link", name="All kinds").tap()
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.get_by_role("link", name=re.compile("^Pods")).tap()
    tap(page, "Name")
    expect(page.get_by_role("columnheader").first).to_have_attribute("aria-sort", "ascending")
    row(phone, "Pods", "db-0").tap()
    page.get_by_role("tab", name="Describe").tap()
    phone.shows("Namespace:")
    tap(page, "Menu")
    tap(page, "Sign out")
    phone.shows("Sign in to Holdfast")


def test_an_image_is_deployed_with_https(lab, phone):
    page = phone.page
    lab.holdfast("create", "namespace", "blog")
    phone.open("/applications?ns=blog")
    page.get_by_role("link", name="Deploy an image").tap()
    values = {
        "Image": "localhost/holdfast-demo:1",
        "Name": "My blog",
        "Port": "8080",
        "Replicas": "1",
        "Host name": "shop.example",
        "Environment": "GREETING=<b>hello</b>",
    }
    for label, value in values.items():
        page.get_by_label(label, exact=True).fill(value)
    page.get_by_label("HTTPS").select_option("cluster-ca")
    for label, problem, correction in (
        ("Name", "lower", "blog"),
        ("Host name", "belongs to the namespace", "blog.example"),
    ):
        tap(page, "Deploy")
        field = page.get_by_label(label, exact=True)
        expect(field).to_have_accessible_description(re.compile(problem))
        expect(field).to_be_focused()
        phone.inspect(f"deploy-{label[:4].lower()}")
        field.fill(correction)
    tap(page, "Deploy")
    phone.shows("Healthy", "1 of 1", "Release 1", "point blog.example at")
    expect(page.get_by_role("link", name="https://blog.example/")).to_be_visible()
    phone.inspect("deployed")
    [address] = re.findall(r"point blog.example at ([\d.]+)", page.get_by_role("main").inner_text())
    curl = ("curl", "-fsk", "--noproxy", "*", "--resolve", f"blog.example:443:{address}")
    until(lambda: lab.attempt(*curl, "https://blog.example/").returncode == 0, "the blog answers")

    phone.open("/certificates?ns=blog")
    certificate = row(phone, "Applications", "blog.example")
    expect(certificate).to_contain_text(re.compile("Healthy.*in 89d.*From cluster-ca, on"))
    issuer = "holdfast.dev/certificate-issuer=nobody"
    lab.holdfast("annotate", "-n", "blog", "ingress/blog", issuer, "--overwrite")
    expect(certificate).to_contain_text('There is no issuer "nobody"')
    phone.inspect("certificates")
    lab.holdfast("delete", "namespace", "blog")


def test_a_user_is_added_gets_a_role_and_is_revoked(lab, phone, visitor):
    page, dialog = phone.page, phone.page.get_by_role("dialog")
    lab.holdfast("create", "namespace", "graces")
    phone.page.reload()
    phone.open("/users")
    expect(row(phone, "Users", "dana")).to_contain_text("edit in shop")
    tap(page, "Add a user")
    dialog.get_by_label("Name", exact=True).fill("grace")
    dialog.get_by_label("Where").select_option("staging")
    phone.inspect("user-add")
    tap(dialog, "Add")
    visitor.sign_in(dialog.locator("pre").inner_text())
    phone.inspect("user-token")
    confirm(page, "Done")
    visitor.shows("Namespace staging")

    grace = row(phone, "Users", "grace")
    tap(grace, "Grant")
    dialog.get_by_label("Role", exact=True).select_option("edit")
    dialog.get_by_label("Where").select_option("graces")
    tap(dialog, "Grant")
    expect(dialog).to_contain_text("now has the Pod Security level baseline")
    phone.inspect("user-granted")
    confirm(page, "Done")
    expect(grace).to_contain_text("edit in graces")
    phone.inspect("users")
    tap(grace, "Remove edit in graces")
    confirm(page, "Remove")
    expect(grace).not_to_contain_text("edit in graces")
    tap(grace, "Revoke")
    phone.inspect("user-revoke")
    confirm(page, "Revoke")
    visitor.shows("Your session has ended")
    expect(grace).to_have_count(0)
    lab.holdfast("delete", "namespace", "graces")
