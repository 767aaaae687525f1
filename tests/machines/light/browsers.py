"""Drive the dashboard of a test cluster with Playwright and Debian's Chromium.

Set HOLDFAST_SCREENSHOTS to a directory to keep a picture of every page that a test inspects, in
both themes and at the width of a phone.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Literal

from playwright.sync_api import Browser, ConsoleMessage, Page, ViewportSize, expect, sync_playwright

from tests.machines.namespaces import ROOT
from tests.support.cluster import Cluster

CHROMIUM = "/usr/bin/chromium"
TIMEOUT_MS = 90_000
THEMES: tuple[Literal["dark", "light"], ...] = ("dark", "light")
ORIGIN = "https://127.0.0.1:6443"
"""The REST API of `holdfast up`, inside the cluster's network namespace."""
FAILED_REQUEST = re.compile(r"Failed to load resource: .* status of (40[01349]|422|429)")
"""Chromium logs every refused request, including those whose error the page shows."""
RUN_AXE = """async () => (await axe.run({resultTypes: ["violations"]})).violations
    .filter(({impact}) => ["serious", "critical"].includes(impact))
    .flatMap(({id, nodes}) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`))"""
PHONE: ViewportSize = {"width": 390, "height": 844}
DESKTOP: ViewportSize = {"width": 1440, "height": 900}
NEXT_FRAME = "() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))"
FIND_MISFITS = """() => {
    const all = (selector) => [...document.querySelectorAll(selector)];
    const frames = "html, header, main, dialog, .card, .card-flush, .tree-scroll, .log-scroll";
    const controls = ".button, .input, .switch, .sidebar a, select, [role=tab], [role=option]";
    const wide = all(frames).filter((item) => item.scrollWidth > item.clientWidth + 1);
    const cut = all(".virtual tr").filter((row) => row.scrollHeight > row.clientHeight + 1);
    const small = all(controls).filter(
        (item) => item.offsetWidth && Math.min(item.offsetWidth, item.offsetHeight) < 44);
    return Object.entries({wide, cut, small}).flatMap(
        ([flaw, items]) => items.map((item) => `${flaw}: ${item.outerHTML.slice(0, 200)}`));
}"""
"""Returns what overflows or is too small for a finger. Only code may scroll sideways."""


@cache
def axe_source() -> str:
    """Return axe-core's script, after installing the dashboard's tools if they are missing."""
    subprocess.run([ROOT / "bin/dashboard", "--install"], check=True)
    return (ROOT / "tools/dashboard/node_modules/axe-core/axe.min.js").read_text()


class BrowserTab:
    """A tab with its own storage. `errors` collects its exceptions and console errors."""

    def __init__(self, page: Page, origin: str = ORIGIN) -> None:
        self.page = page
        self.origin = origin
        self.errors: list[str] = []
        page.on("pageerror", lambda error: self.errors.append(f"{error}\n{error.stack}"))
        page.on("console", self._record)

    def _record(self, message: ConsoleMessage) -> None:
        # A violation of the content security policy is also a console error.
        is_api = "/dashboard/api/" in (url := message.location["url"]) or "/dashboard/" not in url
        if message.type == "error" and not (is_api and FAILED_REQUEST.match(message.text)):
            self.errors.append(f"{message.text} ({url})")

    def open(self, fragment: str) -> None:
        """Go to a page, such as "/nodes"."""
        self.page.goto(f"{self.origin}/dashboard/#{fragment}")

    def sign_in(self, token: str) -> None:
        """Paste a token into the login page."""
        self.open("/login")
        self.page.get_by_label("Bearer token").fill(token)
        self.page.get_by_role("button", name="Sign in", exact=True).click()
        expect(self.page.get_by_role("heading", name="Overview")).to_be_visible()

    def shows(self, *texts: str) -> None:
        """Wait until the page's content contains all the texts."""
        for text in texts:
            expect(self.page.get_by_role("main")).to_contain_text(text)

    def inspect(self, name: str) -> None:
        """Wait until the page has loaded, and assert that it is accessible and fits a phone."""
        expect(self.page.get_by_role("progressbar", name="Loading")).to_have_count(0)
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(axe_source())
        violations = []
        for theme in THEMES:
            self.page.emulate_media(color_scheme=theme)
            expect(self.page.locator("html")).to_have_attribute("data-theme", theme)
            violations += self.page.evaluate(RUN_AXE)
            if directory := os.environ.get("HOLDFAST_SCREENSHOTS"):
                self.page.screenshot(path=Path(directory, f"{name}-{theme}.png"))
        violations += self._phone_misfits(name)
        assert not violations, "\n".join([name, *violations])

    def _phone_misfits(self, name: str) -> list[str]:
        original = self.page.viewport_size or DESKTOP
        self._resize(PHONE)
        misfits: list[str] = self.page.evaluate(FIND_MISFITS)
        if directory := os.environ.get("HOLDFAST_SCREENSHOTS"):
            self.page.screenshot(path=Path(directory, f"{name}-phone.png"))
        self._resize(original)
        return misfits

    def _resize(self, size: ViewportSize) -> None:
        self.page.set_viewport_size(size)
        self.page.evaluate(NEXT_FRAME)


@contextlib.contextmanager
def chromium(lab: Cluster | None = None) -> Iterator[Browser]:
    """Yield a browser that runs in the cluster's network namespace, or else in the test's."""
    expect.set_options(timeout=TIMEOUT_MS)
    with lab.home.entered() if lab else contextlib.nullcontext():
        playwright = sync_playwright().start()
    try:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-proxy-server"])
        with contextlib.closing(browser):
            yield browser
    finally:
        playwright.stop()


@contextlib.contextmanager
def browser_tab(
    browser: Browser, origin: str = ORIGIN, *, phone: bool = False
) -> Iterator[BrowserTab]:
    """Yield a new tab, and assert afterwards that it logged no error."""
    with browser.new_context(
        ignore_https_errors=True,
        viewport=PHONE if phone else DESKTOP,
        is_mobile=phone,
        has_touch=phone,
        reduced_motion="reduce",
    ) as context:
        context.set_default_timeout(TIMEOUT_MS)
        tab = BrowserTab(context.new_page(), origin)
        yield tab
        assert not tab.errors, "\n".join(tab.errors)
