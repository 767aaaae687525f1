"""The part of Hetzner Cloud's API that node pools use, as its reference describes it."""

from __future__ import annotations

import itertools
from typing import Any

from aiohttp import web

TOKEN = "the-token-of-this-test"
_FIELDS = {
    **dict.fromkeys(("name", "server_type", "image", "location", "user_data"), str),
    **dict.fromkeys(("ssh_keys", "networks", "firewalls"), list),
    **dict.fromkeys(("labels", "public_net"), dict),
    "placement_group": int,
    "start_after_create": bool,
}


def _error(status: int, code: str, message: str) -> web.Response:
    return web.json_response({"error": {"code": code, "message": message}}, status=status)


def _action(number: int, command: str, status: str = "running") -> dict[str, Any]:
    return {"id": number, "command": command, "status": status, "progress": 0, "error": None}


class HetznerApi:
    """One project. `servers` has the body of each server's creation, by its ID."""

    def __init__(self) -> None:
        self.servers: dict[int, dict[str, Any]] = {}
        self.servers_max = 100
        self.loses_answer = False
        """Whether a gateway's error replaces the answer to a successful creation."""
        self.faults: dict[str, int] = {}
        """The status that replaces the next answer under a path. 0 drops the connection."""
        self.fails_to_start = False
        self._actions: dict[int, list[dict[str, Any]]] = {}
        self._ids = itertools.count(1)
        self._commands: dict[int, str] = {}
        self.application = web.Application(middlewares=[self._authenticate])
        self.application.router.add_get("/v1/servers", self._list)
        self.application.router.add_post("/v1/servers", self._create)
        self.application.router.add_delete("/v1/servers/{id}", self._delete)
        self.application.router.add_get("/v1/actions/{id}", self._get_action)
        self.application.router.add_get("/v1/servers/{id}/actions", self._list_actions)

    def add(self, **body: Any) -> int:
        self.servers[number := next(self._ids)] = body
        return number

    @web.middleware
    async def _authenticate(self, request: web.Request, handler: Any) -> Any:
        if request.headers.get("Authorization") != f"Bearer {TOKEN}":
            return _error(401, "unauthorized", "unable to authenticate")
        response = await handler(request)
        status = self.faults.pop(request.url.parts[2], None)
        if status == 0 and request.transport:
            request.transport.abort()
        return web.Response(status=status) if status else response

    def _describe(self, number: int) -> dict[str, Any]:
        body = self.servers[number]
        return {"id": number, "name": body["name"], "status": "running", "labels": body["labels"]}

    def _begin(self, command: str) -> dict[str, Any]:
        self._commands[number := next(self._ids)] = command
        return _action(number, command)

    async def _list(self, request: web.Request) -> web.Response:
        query = request.query
        key, _, value = query.get("label_selector", "").partition("=")
        page, size = int(query.get("page", 1)), min(int(query.get("per_page", 25)), 50)
        found = [
            self._describe(number)
            for number, body in self.servers.items()
            if query.get("name") in (None, body["name"]) and body["labels"].get(key, "") == value
        ]
        following = page + 1 if page * size < len(found) else None
        meta = {"pagination": {"page": page, "per_page": size, "next_page": following}}
        return web.json_response({"servers": found[(page - 1) * size : page * size], "meta": meta})

    async def _create(self, request: web.Request) -> web.Response:
        body = await request.json()
        is_typed = all(type(value) is _FIELDS.get(key) for key, value in body.items())
        is_complete = body.keys() >= {"name", "server_type", "image"}
        if not (is_typed and is_complete) or len(body.get("user_data", "")) > 32 << 10:
            return _error(422, "invalid_input", "invalid input")
        if any(server["name"] == body["name"] for server in self.servers.values()):
            return _error(409, "uniqueness_error", "server name is already used")
        if len(self.servers) >= self.servers_max:
            return _error(403, "resource_limit_exceeded", "server limit reached")
        number, first, then = self.add(**body), *map(self._begin, ("create_server", "start_server"))
        self._actions[number] = [first, then]
        reply = {"server": self._describe(number), "action": first, "next_actions": [then]}
        if self.loses_answer:
            return web.Response(status=502)
        return web.json_response({**reply, "root_password": None}, status=201)

    async def _delete(self, request: web.Request) -> web.Response:
        if self.servers.pop(int(request.match_info["id"]), None) is None:
            return _error(404, "not_found", "server not found")
        return web.json_response({"action": self._begin("delete_server")})

    async def _get_action(self, request: web.Request) -> web.Response:
        number = int(request.match_info["id"])
        action = _action(number, self._commands[number], "success")
        if self.fails_to_start and action["command"] == "start_server":
            action |= {"status": "error", "error": {"code": "action_failed", "message": "no power"}}
        return web.json_response({"action": action})

    async def _list_actions(self, request: web.Request) -> web.Response:
        return web.json_response({"actions": self._actions[int(request.match_info["id"])]})
