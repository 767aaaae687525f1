"""Helpers for the tests' tabs, and for tests that have a cluster with hollow nodes of their own.

Playwright keeps an event loop running in its thread, and the shared browser has the main thread.
Such a test therefore runs in a thread of its own, and its commands run in yet another one.
"""

from __future__ import annotations

import contextlib
import functools
from concurrent.futures import ThreadPoolExecutor

from playwright.sync_api import expect

from tests.machines.light.browsers import browser_tab, chromium


def in_thread(function, *arguments, **options):
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(function, *arguments, **options).result()


def threaded(test):
    return functools.wraps(test)(lambda **fixtures: in_thread(test, **fixtures))


@contextlib.contextmanager
def tab_of(browser, cluster, account="", *, phone=False):
    """Yield a tab of the administrator, or of a ServiceAccount in the namespace `team`."""
    with browser_tab(browser, f"https://127.0.0.1:{cluster.port - 1}", phone=phone) as tab:
        if account:
            tab.sign_in(in_thread(cluster.run, "create", "token", "-n", "team", account).strip())
        else:
            words = in_thread(cluster.run, "dashboard").split()
            tab.open(next(word for word in words if "#/login" in word).partition("#")[2])
            expect(tab.page.get_by_role("heading", name="Overview")).to_be_visible()
        yield tab


@contextlib.contextmanager
def admin_of(cluster, *, phone=False):
    """Yield the administrator's tab in a new browser, and a function that runs a command."""
    with chromium() as browser, tab_of(browser, cluster, phone=phone) as tab:
        yield tab, functools.partial(in_thread, cluster.run)


def row(tab, table, text):
    return tab.page.get_by_role("table", name=table).get_by_role("row").filter(has_text=text)


def tap(scope, name):
    scope.get_by_role("button", name=name, exact=True).tap()


def confirm(page, name):
    """Tap a button of the open dialog, and wait until that has closed."""
    tap(page.get_by_role("dialog"), name)
    expect(page.get_by_role("dialog")).to_have_count(0)


def click(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def submit(page, name):
    """Click a button of the open dialog, and wait until that has closed."""
    click(page.get_by_role("dialog"), name)
    expect(page.get_by_role("dialog")).to_have_count(0)
