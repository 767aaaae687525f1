"""Pages show what is true now, without a reload. The cluster has hollow nodes."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.tabs import admin_of, click, row, threaded
from tests.machines.light.browsers import browser_tab

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: vouchers.shop.example}
spec:
  group: shop.example
  scope: Namespaced
  names: {kind: Voucher, plural: vouchers}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""
PROJECT = """
name: shop
services:
  web: {image: "shop:1", restart: always}
  worker: {image: "shop:1", restart: always}
"""


@threaded
def test_a_new_namespace_kind_and_role_appear(team):
    with (
        admin_of(team) as (admin, run),
        browser_tab(admin.page.context.browser, admin.origin) as tab,
    ):
        admin.open("/resources")
        admin.shows("ConfigMaps")
        run("create", "namespace", "fresh")
        expect(admin.page.get_by_label("Namespace", exact=True)).to_contain_text("fresh")
        run("apply", "-f", "-", stdin=CRD)
        admin.shows("Vouchers")

        run("create", "serviceaccount", "newcomer")
        tab.sign_in(run("create", "token", "newcomer").strip())
        tab.open("/resources/serviceaccounts?ns=fresh")
        tab.shows("You do not have access")
        account = f"--serviceaccount={team.namespace}:newcomer"
        run("create", "rolebinding", "newcomer", "--clusterrole=edit", account, "-n", "fresh")
        create = tab.page.get_by_role("link", name="Create", exact=True)
        expect(row(tab, "ServiceAccounts", "default")).to_be_visible()
        expect(create).to_be_visible()
        run("delete", "rolebinding", "newcomer", "-n", "fresh")
        expect(create).to_have_count(0)
        run("delete", "namespace/fresh", "crd/vouchers.shop.example")
        expect(admin.page.get_by_label("Namespace", exact=True)).not_to_contain_text("fresh")


@threaded
def test_a_revoked_user_is_shown_as_revoked_in_a_namespace(team):
    with admin_of(team) as (admin, run):
        page, dialog = admin.page, admin.page.get_by_role("dialog")
        run("create", "serviceaccount", "robot", "-n", "default")
        subjects = ("--serviceaccount=default:robot", "--user=carol")
        run("create", "rolebinding", "readers", "--clusterrole=view", *subjects)
        run("user", "add", "ada", "--role=view", "--file=-", "-n", team.namespace)
        admin.open(f"/users?ns={team.namespace}")
        for name in ("robot", "carol", "ada"):
            click(row(admin, "Users", name), "Revoke")
            if name == "carol":
                dialog.get_by_label("Keep the roles").check()
            click(dialog, "Revoke")
            expect(dialog).to_have_count(0)
        expect(row(admin, "Users", "robot")).to_contain_text("Revoked or deleted")
        expect(row(admin, "Users", "carol")).to_contain_text("Certificates revoked")
        expect(row(admin, "Users", "ada")).to_have_count(0)
        admin.inspect("users-revoked")

        click(page, "Add a user")
        dialog.get_by_label("Name", exact=True).fill("roleless")
        click(dialog, "Add")
        click(dialog, "Done")
        click(row(admin, "Users", "roleless"), f"Remove view in {team.namespace}")
        click(dialog, "Remove")
        expect(row(admin, "Users", "roleless")).to_have_count(0)
        assert run("user", "remove", "roleless") == "user roleless removed\n"


@threaded
def test_the_overview_counts_applications(team):
    with admin_of(team) as (admin, run):
        run("compose", "-n", team.namespace, "-f", "-", "up", "--detach", stdin=PROJECT)
        run("create", "deployment", "single", "--image=single")
        admin.open(f"/?ns={team.namespace}")
        expect(admin.page.locator(".counts")).to_contain_text(re.compile(r"Applications\s*2 of 2"))
        admin.shows("All 2")
