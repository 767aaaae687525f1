"""A client that talks to the dashboard's server as its page does."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

import aiohttp

from holdfast.api import kubeconfig
from tests.support.async_waiting import until
from tests.support.hollow_cluster import HollowCluster

REPLY_S = 40


@dataclass
class PageSocket:
    """An authenticated WebSocket."""

    socket: aiohttp.ClientWebSocketResponse
    hello: dict[str, Any]
    numbers: itertools.count[int] = field(default_factory=itertools.count)

    async def send(self, **request: Any) -> int:
        """Send a request, and return its ID."""
        message = {"id": next(self.numbers), **request}
        await self.socket.send_json(message)
        return message["id"]

    async def reply(self, number: int) -> dict[str, Any]:
        """Return the next reply to one request, and drop those to others."""
        async with asyncio.timeout(REPLY_S):
            while (message := await self.socket.receive_json()).get("id") != number:
                pass
        return message

    async def until(self, number: int, condition: Callable[[Any], Any]) -> Any:
        """Return the first data of a request that meets a condition."""
        async with asyncio.timeout(REPLY_S):
            while True:
                reply = await self.reply(number)
                assert "data" in reply, reply
                if condition(reply["data"]):
                    return reply["data"]

    async def results(self, **request: Any) -> list[Any]:
        """Return all data of a request that succeeds."""
        number, results = await self.send(**request), []
        while "data" in (reply := await self.reply(number)):
            results.append(reply["data"])
        assert reply.get("done"), reply
        return results

    async def error(self, **request: Any) -> tuple[int, str]:
        """Return the code and message with which a request fails at once."""
        error = (await self.reply(await self.send(**request)))["error"]
        return error["code"], error["message"]


@dataclass
class Browser:
    """HTTP access to one control node, without a client certificate."""

    http: aiohttp.ClientSession

    async def post(self, path: str, token: str = "", **body: Any) -> tuple[int, Any]:
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        async with self.http.post(f"/dashboard/api/{path}", json=body, headers=headers) as response:
            return response.status, await response.json()

    async def login_code(self, cluster: HollowCluster) -> str:
        link = await asyncio.to_thread(cluster.run, "dashboard")
        return parse_qs(link.strip().partition("#/login?")[2])["code"][0]

    async def sign_in(self, cluster: HollowCluster) -> str:
        """Follow a login link, and return the token."""
        status, reply = await self.post("login", code=await self.login_code(cluster))
        assert status == 200, reply
        return reply["token"]

    async def user(self, token: str) -> str | int:
        """Return the user of a token according to the REST API, or the error's status."""
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        async with self.http.post(
            "/apis/authentication.k8s.io/v1/selfsubjectreviews",
            json=review,
            headers={"Authorization": f"Bearer {token}"},
        ) as response:
            tree = await response.json()
            return tree["status"]["userInfo"]["username"] if response.ok else response.status

    @contextlib.asynccontextmanager
    async def page(self, token: str) -> AsyncIterator[PageSocket]:
        async with self.http.ws_connect("/dashboard/api/socket") as connection:
            await connection.send_json({"token": token})
            yield PageSocket(connection, (await connection.receive_json(timeout=REPLY_S))["hello"])


@contextlib.asynccontextmanager
async def browser_for(cluster: HollowCluster) -> AsyncIterator[Browser]:
    async with browser_at(cluster.port - 1, cluster.kubeconfig) as browser:
        yield browser


@contextlib.asynccontextmanager
async def browser_at(port: int, config: Path) -> AsyncIterator[Browser]:
    """Yield a browser for a REST port on the loopback address. It trusts a kubeconfig's CA."""
    ca_pem = kubeconfig.load((config,)).ca_pem
    sockets = []

    def new_socket(address_info: Any) -> socket.socket:
        sockets.append(socket.socket(*address_info[:3]))
        return sockets[-1]

    tls = ssl.create_default_context(cadata=ca_pem.decode())
    connector = aiohttp.TCPConnector(ssl=tls, socket_factory=new_socket)
    origin = f"https://127.0.0.1:{port}"
    async with aiohttp.ClientSession(origin, connector=connector) as http:
        yield Browser(http)
    # aiohttp does not wait for the TLS shutdown of a connection that it closed earlier.
    await until(lambda: not any(item.fileno() >= 0 for item in sockets), most_s=REPLY_S)
