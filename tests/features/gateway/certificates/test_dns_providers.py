"""Test lexicon's providers against servers on loopback: Route 53's API, and an HTTP proxy."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from aiohttp import test_utils, web

from holdfast.control.features.gateway.certificates.dns01 import providers, records
from holdfast.control.features.gateway.certificates.dns01.protocol import ZoneChange
from tests.support.refusing_proxy import AUTHORIZATION, refusing_proxy, set_proxy

NAME = "_acme-challenge.shop.test"
KEYS = {"auth_access_key": "KEY", "auth_access_secret": "SECRET"}
CHANGE = ZoneChange(zone="shop.test", provider="route53", options=KEYS, records=[(NAME, "value")])
ZONE = (
    "<HostedZone><Id>{}</Id><Name>shop.test.</Name>"
    "<Config><PrivateZone>{}</PrivateZone></Config></HostedZone>"
)
RECORD = (
    f"<ResourceRecordSet><Name>{NAME}.</Name><Type>TXT</Type><ResourceRecords><ResourceRecord>"
    '<Value>"value"</Value></ResourceRecord></ResourceRecords></ResourceRecordSet>'
)


class Route53Api:
    """Zones of one name, each of which has the record or not."""

    def __init__(self) -> None:
        self.zones = {"private": False, "public": False}
        self.is_read_only = False

    async def handle(self, request: web.BaseRequest) -> web.Response:
        status, body = 200, ""
        if request.path.endswith("hostedzonesbyname"):
            zones = (ZONE.format(name, str(name == "private").lower()) for name in self.zones)
            body = f"<HostedZones>{''.join(zones)}</HostedZones>"
        elif request.method == "GET":
            record = RECORD if self.zones[request.url.parts[3]] else ""
            body = f"<ResourceRecordSets>{record}</ResourceRecordSets>"
        elif self.is_read_only:
            status, body = 403, "<Error><Code>AccessDenied</Code><Message>No</Message></Error>"
        else:
            self.zones[request.url.parts[3]] = "DELETE" not in await request.text()
        return web.Response(status=status, text=f"<R>{body}<IsTruncated>false</IsTruncated></R>")


@pytest.fixture
async def route53(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Route53Api]:
    api = Route53Api()
    async with test_utils.RawTestServer(api.handle) as server:
        set_proxy(monkeypatch, "")
        monkeypatch.setenv("AWS_ENDPOINT_URL", str(server.make_url("")))
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("AWS_DEFAULT_REGION", "us-east-1")  # Only a custom endpoint needs it.
        yield api


async def error_of(change: ZoneChange) -> str:
    return (await asyncio.to_thread(providers.apply_change, change)).error


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, {"private": False, "public": True}),
        ({}, {"private": True}),
        ({"private_zone": "true"}, {"public": False, "private": True}),
    ],
)
async def test_route53_prefers_the_public_zone(
    route53: Route53Api, options: dict[str, str], expected: dict[str, bool]
) -> None:
    route53.zones = dict.fromkeys(expected, False)
    assert not await error_of(replace(CHANGE, options=KEYS | options))
    assert route53.zones == expected


async def test_a_refused_deletion_is_a_failure(route53: Route53Api) -> None:
    route53.zones, route53.is_read_only = {"public": True}, True
    assert "check what the credentials allow" in await error_of(replace(CHANGE, deletes=True))
    route53.is_read_only = False
    assert not await error_of(replace(CHANGE, deletes=True))
    assert route53.zones == {"public": False}


async def test_the_child_process_uses_the_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    async with (
        test_utils.TestServer(web.Application()) as api,
        refusing_proxy(monkeypatch) as heads,
    ):
        options = {"pdns_server": f"https://127.0.0.1:{api.port}", "auth_token": "TOKEN"}
        result = await records.change_zone(replace(CHANGE, provider="powerdns", options=options))
    assert heads[0].startswith("CONNECT") and AUTHORIZATION in heads[0]
    assert "407" in result.error and "sesame" not in result.error
