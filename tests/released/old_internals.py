"""A program for commit 9b8cb40 that calls what `holdfast/_compat/removed*.py` restores.

It runs unchanged on that commit. The comparison of signatures cannot tell whether they work.
"""

import asyncio
import contextlib
import socket
from types import SimpleNamespace

from holdfast.api import kubeconfig, openapi
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.customs.expressions.compiled import Place
from holdfast.cli.describing.related import Related
from holdfast.control.access.request import Request
from holdfast.control.controllers.autoscaling.metrics import Look
from holdfast.control.controllers.endpointslices.members import Member
from holdfast.control.hearing import Hearing
from holdfast.control.raft.shell.reads import Reads
from holdfast.control.registry.addresses import cidrs
from holdfast.control.registry.addresses.ranges import Ranges
from holdfast.control.rest.about import issuer
from holdfast.control.sessions.streams import Dialled
from holdfast.control.verbs.access.reviews import Reviews
from holdfast.control.webhooks.lines import Line
from holdfast.node.machine.containers import Resize
from holdfast.node.uplink.session import Session

EMPTY_CACHE = SimpleNamespace(list=lambda _: [], subscribe=lambda *_: lambda: None)


def use_functions():
    assert "apis/apps/v1" in openapi.documents()
    assert kubeconfig.named is kubeconfig.files.named
    assert issuer.answer(issuer.KEYS, []) and not issuer.answer("/other", [])
    ranges = Ranges()
    assert ranges.holds_service(str(ranges.services[5])) and ranges.static_addresses == 256
    assert cidrs.offered(SimpleNamespace(ranges=ranges, view=EMPTY_CACHE)) == [ranges]


def use_constructors():
    assert Related([], [], [], [], ["range"]).ranges == ["range"]
    request = Request("get", "pods", "", "", "", {}, "old")
    assert isinstance(request, Request) and request.old == "old"
    assert Member("web", "u", "10.0.0.1", "n", True, False, "", "", ()).address == "10.0.0.1"
    assert Look(None, "shop", None, [], [], figures=print, now=1.0).figures is print
    assert Place(None, True, (), None, {}, None, None).whole
    assert Resize(has=core.ResourceRequirements()).has == core.ResourceRequirements()
    assert Reviews(EMPTY_CACHE, None).logins is None
    Reads(1, ask=print).tick()


async def use_callbacks():
    called = []
    stream = Dialled("node-1", None)
    stream.finished = lambda: called.append("finished")
    stream.finish()
    near, far = socket.socketpair()
    with far, contextlib.closing(Line(*await asyncio.open_connection(sock=near))) as line:
        line.gone = lambda: called.append("gone")
        assert line.is_good
    session = Session(None, None, print, print)
    session.heed = called.append
    session.heed("heed")
    assert called == ["finished", "gone", "heed"]
    hearing = Hearing(EMPTY_CACHE, ["pods"], tell=print)
    hearing.begin()
    await hearing.wake.wait()
    await hearing.hear()
    hearing.end()


use_functions()
use_constructors()
asyncio.run(use_callbacks())
