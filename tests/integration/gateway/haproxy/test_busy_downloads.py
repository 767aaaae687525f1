"""Tests that downloads finish when a busy HAProxy reads ahead of the response guard."""

import asyncio
import re

import pytest
import pytest_asyncio

from holdfast.gateway.haproxy import process
from tests.integration.gateway.haproxy.test_downloads import (
    CHUNKED,
    RULES,
    chunk,
    read_slowly,
    serving,
)

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def busy_site(site):
    """Make HAProxy's scheduler run the guard late, which it otherwise does only now and then."""
    path = site.directory / process.CONFIG_FILE
    config = path.read_text()
    for pattern, replacement in (
        (r"nbthread \d+", r"nbthread 4\n    tune.runqueue-depth 3"),
        (r"option http-no-delay", r"\g<0>\n    http-request set-nice 1024"),
    ):
        config, count = re.subn(pattern, replacement, config)
        assert count
    path.write_text(config)
    await process.reload(site.directory, "haproxy")
    yield site
    assert path.read_text() == config


@pytest.mark.parametrize("rule", RULES)
async def test_no_download_stalls(busy_site, rule):
    head = CHUNKED.removesuffix(b"\r\n") + b"connection: close\r\n\r\n"
    async with serving(busy_site, head + chunk(60_000) + chunk(0), rule):
        for _ in range(4):
            downloads = (read_slowly(busy_site.ports["http"], 8192) for _ in range(80))
            assert set(await asyncio.gather(*downloads)) == {60_000}
