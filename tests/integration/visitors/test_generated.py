"""Sends generated requests through the gateway and through nginx, and compares what happens.

A case is named CHANGE/POD/METHOD/BODY/PROTOCOL/CONNECTION/ENCODING, with the words of cases.py, and
runs with 1 and with 4 threads. You can choose among the cases:

    HOLDFAST_CASES='reload/.*@103.*/POST'   only those that match a regular expression
    HOLDFAST_CASES_MAX=50                   this many for each change
    --sample-seed=2                         another sample
"""

from __future__ import annotations

import os
import resource
from collections.abc import Iterator

import pytest

from tests.integration.visitors.batches import compare
from tests.integration.visitors.cases import CHANGES, choose
from tests.integration.visitors.comparison import DIFFERENCES, report
from tests.suites import ROOT

pytestmark = pytest.mark.integration


@pytest.fixture
def many_descriptors() -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.timeout(1800)
@pytest.mark.usefixtures("many_descriptors")
@pytest.mark.parametrize("change", CHANGES)
async def test_like_nginx(change: str, request: pytest.FixtureRequest) -> None:
    pattern = os.environ.get("HOLDFAST_CASES", "")
    count = int(os.environ.get("HOLDFAST_CASES_MAX", "250"))
    if not (cases := choose(change, pattern, count, request.config.option.sample_seed)):
        pytest.skip("HOLDFAST_CASES matches no case with this change")
    if problems := report(await compare(cases)):
        command = f"HOLDFAST_CASES=... python -m pytest '{request.node.nodeid}'"
        pytest.fail(f"{problems}\nTo run one case again: {command}", pytrace=False)


@pytest.mark.usefixtures("many_descriptors")
async def test_a_502_after_an_interim_response_to_a_collected_upload_is_counted() -> None:
    """It takes a race between threads, which a few in a hundred of these requests lose."""
    cases = choose("agent-replaced", "/answer@10[03]/.*/slow-large/", 200, seed=1)
    assert not report(await compare(cases))


def test_the_manual_has_each_difference() -> None:
    page = (ROOT / "docs/reference/gateway.md").read_text()
    section = " ".join(page.partition("# Differences from nginx\n")[2].partition("\n#")[0].split())
    missing = [each.sentence for each in DIFFERENCES if each.sentence not in section]
    assert not missing, "\n".join(missing)
