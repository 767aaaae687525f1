"""A sample of visits with real gunicorn, Node and Chromium."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import signal
import socket
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import aiohttp
import pytest
import pytest_asyncio

from tests.integration.gateway.haproxy.harness import backend, connect, curl, frontend
from tests.integration.visitors.proxies import IngressGateway, site_route
from tests.machines.light.browsers import TIMEOUT_MS, chromium
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

COMMANDS = {
    "gunicorn": "gunicorn --workers=2 --timeout=600 --bind=fd://{} wsgi_app",
    "node": "node node_app.mjs {}",
}
FETCH = """([path, options]) => fetch(path, options)
    .then(async (response) => [response.status, (await response.text()).length])
    .catch(() => ["failed", 0])"""
OPEN = {
    "waits": "(path) => { fetch(path, {method: 'POST', body: 'order'}); }",
    "events": "(path) => { window.source = new EventSource(path); }",
    "socket": "(path) => { window.source = new WebSocket(`wss://${location.host}${path}`); }",
}
AWAIT_MESSAGE = """(action) => new Promise((resolve, reject) => {
    eval(action);
    source.onmessage = (event) => resolve(event.data);
    source.onerror = source.onclose = reject;
    setTimeout(() => reject("no message"), 50000);
})"""


class RealSite(NamedTuple):
    gateway: IngressGateway
    output: Path
    """What both applications have printed."""

    def url(self, name, path):
        return f"https://{name}.site.localhost:{self.gateway.ports[1]}{path}"

    def printed(self, line):
        return self.output.read_text().splitlines().count(line)

    async def logged(self, path):
        """Return each line's status, and whether it counts as a failure."""
        lines = await until(lambda: self.gateway.log[path], f"{path} is logged")
        return [(line.status, line.is_failed) for line in lines]


def unique(action):
    return f"/{action}/{uuid.uuid4()}"


@contextlib.contextmanager
def application(command, output):
    """Run a server on a socket that already listens, and yield its port."""
    with socket.create_server(("127.0.0.1", 0)) as listener, output.open("a") as stdout:
        child = subprocess.Popen(
            command.format(listener.fileno()).split(),
            cwd=Path(__file__).parent,
            stdout=stdout,
            pass_fds=[listener.fileno()],
            process_group=0,
        )
        try:
            yield listener.getsockname()[1]
        finally:
            os.killpg(child.pid, signal.SIGKILL)
            child.wait()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site(tmp_path_factory):
    directory, items = tmp_path_factory.mktemp("visitors"), []
    site = RealSite(IngressGateway(directory / "gateway", threads=4), directory / "output")
    with contextlib.ExitStack() as stack:
        for name, command in COMMANDS.items():
            port = stack.enter_context(application(command, site.output))
            items += site_route(name), backend(name, port)
        async with site.gateway.serving(*items):
            yield site


class InThread:
    """Calls the methods of Playwright's objects in its thread, so that the agent keeps running."""

    def __init__(self, thread, target):
        self.thread, self._target = thread, target

    def __getattr__(self, name):
        method = getattr(self._target, name)
        return lambda *a, **options: asyncio.wrap_future(self.thread.submit(method, *a, **options))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser():
    with ThreadPoolExecutor(1) as thread:
        stack = InThread(thread, contextlib.ExitStack())
        yield InThread(thread, await stack.enter_context(chromium()))
        await stack.close()


@pytest_asyncio.fixture(loop_scope="module")
async def tab(site, browser):
    """A tab with Node's page. Its HTTP/2 connection stays open if the tab is closed."""
    context = InThread(browser.thread, await browser.new_context(ignore_https_errors=True))
    tab = InThread(browser.thread, await context.new_page())
    await tab.goto(site.url("node", "/page"), timeout=TIMEOUT_MS)
    assert await tab.evaluate("performance.getEntries()[0].nextHopProtocol") == "h2"
    yield tab
    await context.close()


@contextlib.asynccontextmanager
async def client_of(site, name):
    async with aiohttp.ClientSession(
        f"https://127.0.0.1:{site.gateway.ports[1]}",
        headers={"host": f"{name}.site.localhost"},
        connector=aiohttp.TCPConnector(ssl=False),
    ) as session:
        yield session


@pytest.mark.parametrize("size", [3000, 300_000, 16 << 20])
async def test_slow_uploads_do_not_block_gunicorn(site, size):
    body, is_slow, may_finish = os.urandom(size), asyncio.Barrier(4), asyncio.Event()

    async def trickle():
        for start in range(0, 2000, 200):
            yield body[start : start + 200]
            await asyncio.sleep(0.2)
        await is_slow.wait()
        await may_finish.wait()
        yield body[2000:]

    async def upload():
        headers = {"content-length": str(size)}
        async with client.post("/photo", data=trickle(), headers=headers) as response:
            return await response.text()

    async with client_of(site, "gunicorn") as client, asyncio.TaskGroup() as group:
        uploads = [group.create_task(upload()) for _ in range(3)]
        await is_slow.wait()
        code, _ = await curl(site.url("gunicorn", "/"), "--fail", "-m25")
        may_finish.set()
    assert code == 0, "another visitor was not served"
    assert {task.result() for task in uploads} == {hashlib.sha256(body).hexdigest()}


async def test_a_post_that_kills_a_gunicorn_worker_runs_once(site, tab):
    await tab.goto(site.url("gunicorn", "/"), timeout=TIMEOUT_MS)
    path, post = unique("dies"), {"method": "POST", "body": "order"}
    status, _ = await tab.evaluate(FETCH, [path, post])
    assert (status, site.printed(f"began {path}")) == (502, 1)
    assert await site.logged(path) == [("502", True)]
    assert await tab.evaluate(FETCH, ["/", post]) == [200, 64]


async def test_no_request_is_lost_when_node_closes_idle_connections(site):
    async def browse(method):
        # Unlike aiohttp, this client does not hide a failure by repeating the request.
        async with connect(site.gateway.ports[1], host := "node.site.localhost") as client:
            for number in range(60):
                assert (await client.get(host, "/brief", method=method)).body == b"ok"
                await asyncio.sleep(number % 6 / 1000)

    async with asyncio.TaskGroup() as group:
        for method in 4 * ("GET", "GET", "POST"):
            group.create_task(browse(method))


async def test_each_event_arrives_by_itself_also_after_a_reload(site, tab):
    assert await tab.evaluate(AWAIT_MESSAGE, f"({OPEN['events']})('/events')") == "first"
    await site.gateway.put(*frontend("another", free_port()))
    assert await tab.evaluate(AWAIT_MESSAGE, "fetch('/publish')") == "second"


async def test_a_websocket_survives_a_reload(site, tab):
    greet = f"({OPEN['socket']})('/socket'); source.onopen = () => source.send('first')"
    assert await tab.evaluate(AWAIT_MESSAGE, greet) == "first"
    await site.gateway.put(*frontend("another", free_port()))
    assert await tab.evaluate(AWAIT_MESSAGE, "source.send('second')") == "second"


@pytest.mark.parametrize("action", ["dies", "dies-after-hints"])
async def test_a_post_whose_server_dies_runs_once(site, tab, action):
    path = unique(action)
    status, _ = await tab.evaluate(FETCH, [path, {"method": "POST", "body": "order"}])
    assert (status, site.printed(f"began {path}")) == (502, 1)
    assert await site.logged(path) == [("502", True)]


@pytest.mark.xfail(strict=True, reason="HAProxy 3.0.11 would cut it off, so the client gets 502")
async def test_a_page_that_arrives_together_with_its_early_hints_is_whole(tab):
    for _ in range(20):
        assert await tab.evaluate(FETCH, ["/hints", {}]) == [200, 50_000]


@pytest.mark.parametrize("action", ["download", "sized-download"])
async def test_a_cut_download_fails(site, tab, action):
    script = """async (path) => {
        const response = await fetch(path);
        await fetch("/cut");
        return response.text().then(() => "whole", () => "failed");
    }"""
    assert await tab.evaluate(script, path := unique(action)) == "failed"
    assert await site.logged(path) == [("200", True)]


@pytest.mark.parametrize(("kilobytes", "status"), [(12, 200), (20, 431), (31, 431)])
async def test_oversized_cookies_give_431(tab, kilobytes, status):
    cookies = [f"c{number}={os.urandom(500).hex()}; path=/" for number in range(kilobytes)]
    await tab.evaluate("(all) => all.forEach((cookie) => { document.cookie = cookie; })", cookies)
    assert (await tab.evaluate(FETCH, ["/page", {}]))[0] == status


@pytest.mark.parametrize("action", OPEN)
async def test_closing_the_tab_ends_the_request(site, tab, action):
    await tab.evaluate(OPEN[action], path := unique(action))
    await until(lambda: site.printed(f"began {path}"), "Node has the request")
    await tab.close()
    await until(lambda: site.printed(f"ended {path}"), "Node learns that the visitor has left", 30)
    assert [is_failed for _, is_failed in await site.logged(path)] == [False]
