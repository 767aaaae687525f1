"""Test the dashboard's files, login links, sessions and OIDC flow against a real control node."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import random
import signal
import time
from dataclasses import replace
from urllib.parse import parse_qs, urlsplit

import aiohttp
import pytest
import yaml

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.api.tls import keys
from holdfast.control.access.ca import open_ca
from holdfast.control.access.dashboard_sessions import ROWS_PER_USER_MAX
from holdfast.control.restore import restore
from holdfast.control.store.replicated.loader import InitialState
from tests.control.dashboard.browser import REPLY_S, browser_for
from tests.support import hollow_cluster


def as_user(cluster, name, lifetime_s=3600):
    """Return the cluster with a kubeconfig that has a client certificate for `name`."""
    ca, key = (
        open_ca(cluster.kubeconfig.with_name("control"), time.time, random.Random()),
        keys.new(),
    )
    pems = ca.issue_client(Identity(name), key.public_key(), lifetime_s), keys.to_pem(key)
    tree = yaml.safe_load(cluster.kubeconfig.read_text())
    fields = ("client-certificate-data", "client-key-data")
    encoded = [base64.b64encode(pem).decode() for pem in pems]
    tree["users"][0]["user"] = dict(zip(fields, encoded, strict=True))
    path = cluster.kubeconfig.with_suffix(f".{name}")
    path.write_text(yaml.safe_dump(tree))
    return replace(cluster, kubeconfig=path)


async def test_the_page_is_public_and_confined_by_its_policy(browser):
    async with browser.http.get("/", headers={"Sec-Fetch-Dest": "document"}) as response:
        assert (response.status, response.url.path) == (200, "/dashboard/")
        assert response.content_type == "text/html"
        policy = response.headers["Content-Security-Policy"]
        assert "script-src 'self';" in policy
        assert "frame-ancestors 'none'" in policy
        assert "Set-Cookie" not in response.headers
        unchanged = {"If-None-Match": response.headers["ETag"]}
    async with browser.http.get("/dashboard/", headers=unchanged) as response:
        assert response.status == 304
    for path, status in (("/", 401), ("/dashboards", 401), ("/dashboard/..%2fassets.py", 404)):
        async with browser.http.get(path) as response:
            assert response.status == status


def test_a_qr_code_needs_an_address_that_a_phone_reaches(cluster):
    assert "give --url" in cluster.refused("dashboard", "--qr", code=2)
    assert "--duration" in cluster.refused("dashboard", "--duration=721h", code=2)
    result = cluster.attempt("dashboard", "--qr", "--url=https://a.example/", "--duration=720h")
    assert result.out.startswith("https://a.example/dashboard/#/login?code=")
    assert "█" in result.err


async def test_a_link_works_once_and_its_session_ends_on_logout(browser, cluster):
    code = await browser.login_code(as_user(cluster, "ada"))
    replies = await asyncio.gather(*(browser.post("login", code=code) for _ in range(5)))
    assert sorted(status for status, _ in replies) == [200, 401, 401, 401, 401]
    token = next(reply["token"] for status, reply in replies if status == 200)
    assert await browser.user(token) == "ada"
    async with browser.page(token) as page:
        assert (await browser.post("logout", token))[0] == 200
        assert await browser.user(token) == 401
        await page.send(table={"resource": "pods"})
        assert (await page.socket.receive(REPLY_S)).data == 4401


async def test_revoking_a_certificate_ends_its_sessions_and_links(browser, cluster, run):
    user = as_user(cluster, "bob")
    token, code = await browser.sign_in(user), await browser.login_code(user)
    await run("certificate", "revoke", "bob")
    assert await browser.user(token) == 401
    assert await browser.user((await browser.post("login", code=code))[1]["token"]) == 401


async def test_a_further_session_replaces_the_oldest(browser, cluster):
    user = as_user(cluster, "eve")
    tokens = [await browser.sign_in(user) for _ in range(ROWS_PER_USER_MAX + 1)]
    assert [await browser.user(token) for token in tokens[:2]] == [401, "eve"]


async def test_the_link_of_a_token_is_as_valid_as_the_token(browser, viewer, run):
    token = await browser.sign_in(viewer)
    assert await browser.user(token) == f"system:serviceaccount:{viewer.namespace}:viewer"
    for path in viewer.kubeconfig.with_name("control").glob("*.db*"):
        for secret in (token, kubeconfig.load((viewer.kubeconfig,)).token):
            assert secret.encode() not in path.read_bytes()
    async with browser.page(token) as page:
        await run("delete", "serviceaccount", "viewer")
        assert (await page.socket.receive(REPLY_S)).data == 4401
    assert await browser.user(token) == 401


async def test_the_browser_gets_a_session_instead_of_a_users_token(browser, viewer):
    own = kubeconfig.load((viewer.kubeconfig,)).token
    for token in (await browser.sign_in(viewer), (await browser.post("session", own))[1]["token"]):
        assert token != own
        async with browser.page(token) as page:
            assert page.hello["namespaces"] == [viewer.namespace]
            assert (await browser.post("logout", token))[0] == 200
            assert (await page.socket.receive(REPLY_S)).data == 4401
        assert await browser.user(token) == 401
    assert (await browser.user(own)).endswith(":viewer")
    assert (await browser.post("session", "wrong"))[0] == 401


async def test_a_session_cannot_renew_the_certificate(browser, cluster, tmp_path):
    tree = yaml.safe_load(cluster.kubeconfig.read_text())
    tree["users"][0]["user"] = {"token": await browser.sign_in(cluster)}
    (tmp_path / "kubeconfig").write_text(yaml.safe_dump(tree))
    request = cluster_pb2.RenewRequest(csr_pem=keys.create_csr(keys.new()))
    async with Client.connect(kubeconfig.load((tmp_path / "kubeconfig",))) as client:
        with pytest.raises(ApiError, match="cannot be renewed with a dashboard session"):
            await client.unary("/holdfast.api.rpc.v1.Access/Renew", request, bytes)


def test_a_restore_brings_back_no_session_or_link(cluster, tmp_path):
    async def sign_in():
        async with browser_for(cluster) as browser:
            return await browser.sign_in(cluster), await browser.login_code(cluster)

    async def statuses(target):
        async with browser_for(target) as browser:
            return await browser.user(token), (await browser.post("login", code=code))[0]

    token, code = asyncio.run(sign_in())
    cluster.run("backup", "save", str(tmp_path / "backup"))
    restore(tmp_path / "backup", tmp_path, InitialState("new", 1, (1,)))
    with hollow_cluster.hollow_cluster(tmp_path) as restored:
        assert asyncio.run(statuses(restored)) == (401, 401)


def test_a_link_cannot_impersonate(cluster):
    assert "cannot impersonate" in cluster.refused("dashboard", "--as", "ada")


@pytest.mark.parametrize(
    ("options", "status", "message"),
    [
        ({"json": {}}, 400, "code is required"),
        ({"json": {"code": 1}}, 400, "code must be a string"),
        ({"json": []}, 400, "must be a JSON object"),
        ({"json": {"code": "x" * 20_000}}, 400, "Content-Length must be at most"),
        ({"data": {"code": "x"}}, 400, "Content-Type must be application/json"),
        ({"json": {"code": "x"}}, 401, "run `holdfast dashboard` again"),
        ({"json": {"code": "x"}, "headers": {"Sec-Fetch-Site": "same-site"}}, 403, "other sites"),
    ],
)
async def test_a_bad_login_gets_a_sentence(browser, options, status, message):
    async with browser.http.post("/dashboard/api/login", **options) as response:
        assert response.status == status
        assert message in (await response.json())["message"]


async def test_a_socket_without_a_valid_token_is_closed(browser):
    async with browser.http.ws_connect("/dashboard/api/socket") as socket:
        await socket.send_json({"token": "wrong"})
        assert (await socket.receive(REPLY_S)).data == 4401


async def test_the_oidc_flow_returns_a_token_only_to_the_page_that_began_it(browser, issuer):
    issuer.visitor = {"email": "ada@example.com"}
    async with browser.http.get("/dashboard/api/config") as response:
        assert (await response.json())["oidc"] == [{"issuer": issuer.url, "clientId": "holdfast"}]
    flow = {"issuer": issuer.url, "redirectUri": "https://cluster.example/dashboard/", "nonce": "n"}
    challenge = base64.urlsafe_b64encode(hashlib.sha256(b"verifier").digest()).decode().rstrip("=")

    async def finish(**changes):
        _, reply = await browser.post("oidc/start", **flow, state="s", codeChallenge=challenge)
        back = issuer.authorize(urlsplit(reply["url"]).query)
        code = parse_qs(urlsplit(back).query)["code"][0]
        return await browser.post(
            "oidc/finish", **{**flow, "code": code, "codeVerifier": "verifier", **changes}
        )

    assert await browser.user((await finish())[1]["token"]) == "ada@example.com"
    for changes, message in (
        ({"codeVerifier": "other"}, "invalid_grant"),
        ({"nonce": "other"}, "another sign-in"),
        ({"issuer": issuer.url + "/other"}, "issuer is not one"),
        ({"redirectUri": "http://cluster.example/dashboard/"}, "redirectUri must be"),
    ):
        assert message in (await finish(**changes))[1]["message"]


async def test_the_proxy_serves_the_dashboard_and_adds_no_credentials(cluster):
    with cluster.process("dashboard", "--proxy", "--port=0") as process:
        try:
            link = await asyncio.to_thread(process.stdout.readline)
            origin, _, code = link.strip().partition("/dashboard/#/login?code=")
            async with aiohttp.ClientSession(origin) as http:
                async with http.get("/api/v1/pods") as response:
                    assert response.status == 401
                async with http.post("/dashboard/api/login", json={"code": code}) as response:
                    assert response.status == 200
                process.send_signal(signal.SIGINT)
                _, errors = await asyncio.to_thread(process.communicate, timeout=REPLY_S)
            assert "Traceback" not in errors
        finally:
            process.kill()


def test_a_disabled_dashboard_says_so(tmp_path):
    async def status(cluster):
        async with browser_for(cluster) as browser, browser.http.get("/dashboard/") as response:
            return response.status

    with hollow_cluster.hollow_cluster(tmp_path, "--no-dashboard") as cluster:
        assert "the dashboard is disabled" in cluster.refused("dashboard")
        assert asyncio.run(status(cluster)) == 401
