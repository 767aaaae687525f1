"""Signing in with a browser through an OIDC provider, and through `holdfast dashboard --proxy`."""

from __future__ import annotations

import contextlib
import functools
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.machines.light.browsers import CHROMIUM, TIMEOUT_MS, browser_tab
from tests.support import hollow_cluster
from tests.support import issuer as issuers

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

BINDING = """
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: dana}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: User, name: dana@example.com}]
"""


def in_own_thread(test):
    """Run a test in a new thread, because the other tests' Playwright occupies the event loop."""

    @functools.wraps(test)
    def wrapper(**fixtures):
        with ThreadPoolExecutor(1) as thread:
            thread.submit(test, **fixtures).result()

    return wrapper


@contextlib.contextmanager
def local_tab():
    """Yield a tab of a browser that runs in the test's own network namespace."""
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-proxy-server"])
        with contextlib.closing(browser), browser_tab(browser) as tab:
            yield tab


@in_own_thread
def test_sign_in_with_oidc(tmp_path, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        issuer = stack.enter_context(issuers.serving(tmp_path_factory.mktemp("issuer")))
        issuer.visitor = {"email": "dana@example.com"}
        (tmp_path / "issuer-ca.pem").write_text(issuer.ca)
        flags = [f"--oidc-issuer-url={issuer.url}", f"--oidc-client-id={issuers.CLIENT}"]
        flags += [f"--oidc-ca-file={tmp_path / 'issuer-ca.pem'}", "--oidc-username-claim=email"]
        cluster = stack.enter_context(hollow_cluster.hollow_cluster(tmp_path, *flags))
        cluster.run("create", "configmap", "settings")
        cluster.run("apply", "-f", "-", stdin=BINDING)
        tab = stack.enter_context(local_tab())
        page, address = tab.page, f"https://127.0.0.1:{cluster.port - 1}/dashboard/"
        sign_in = page.get_by_role("button", name="Sign in with 127.0.0.1")

        page.goto(f"{address}#/resources/configmaps")
        expect(sign_in).to_be_visible()
        tab.inspect("login-oidc")
        sign_in.click()
        expect(page.get_by_role("banner")).to_contain_text("dana@example.com")
        tab.shows("settings")
        assert page.url == f"{address}#/resources/configmaps"

        page.get_by_role("button", name="Sign out").click()
        page.goto(f"{address}?code=unknown&state=unknown")
        tab.shows("This login was not started in this tab.")

        issuer.client_secret = "unknown to the cluster"
        sign_in.click()
        tab.shows("sign-in failed")


@in_own_thread
def test_sign_in_through_the_proxy(tmp_path):
    with (
        hollow_cluster.hollow_cluster(tmp_path) as cluster,
        cluster.process("dashboard", "--proxy", "--port=0") as proxy,
        contextlib.ExitStack() as stack,
    ):
        stack.callback(proxy.terminate)
        link = proxy.stdout.readline().strip()
        assert link.startswith("http://127.0.0.1:")
        tab = stack.enter_context(local_tab())
        tab.page.goto(link)
        expect(tab.page.get_by_role("heading", name="Overview")).to_be_visible()
        assert "code=" not in tab.page.url

        tab.page.goto(f"{link.partition('#')[0]}#/resources/configmaps")
        with cluster.process("create", "configmap", "seen-live") as creation:
            creation.communicate()
        tab.shows("seen-live")
