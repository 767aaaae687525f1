"""The provider for Hetzner Cloud, which `providers` runs as a child process for each call.

It sees only the servers that have the pool's UID in a label.
"""

from __future__ import annotations

import json
import signal
import sys
from collections.abc import Callable
from typing import Any, TypeVar

import hcloud
import requests
from hcloud.actions import BoundAction
from hcloud.firewalls import Firewall
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.networks import Network
from hcloud.placement_groups import PlacementGroup
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer, ServerCreatePublicNetwork
from hcloud.ssh_keys import SSHKey
from urllib3 import Retry

from holdfast.api.features.nodepools.pools import POOL_LABEL

OWNER_LABEL = "holdfast.dev/node-pool-uid"
REQUEST_S = 30.0
POLL_S = 3.0
"""A project may send 3,600 requests in an hour."""
RETRY_FIRST_S, RETRY_MAX_S = 0.25, 10.0
LOOKUP_RETRIES_MAX = 4
_REQUEST_ERRORS = (hcloud.APIException, requests.RequestException)

_Result = TypeVar("_Result")


def perform(request: dict[str, Any]) -> list[str]:
    """Carry out a request, and return the lines to print. Raises the library's errors."""
    client = hcloud.Client(
        request["secret"]["token"].strip(),
        request["parameters"]["endpoint"],
        application_name="holdfast",
        poll_interval=POLL_S,
        poll_max_retries=request["timeoutSeconds"],
        timeout=REQUEST_S,
    )
    if request["action"] == "list":
        return [str(server.name).lower() for server in _servers(client, request)]
    begin = _create if request["action"] == "create" else _delete
    for action in begin(client, request):
        # A failed poll says nothing about the server, so poll until the call's time is over.
        _retry(action.wait_until_finished, request["timeoutSeconds"])
    return []


def _retry(read: Callable[[], _Result], retries_max: int) -> _Result:
    """Repeat a failed read. The library repeats neither a 503 nor a dropped connection."""
    retries = Retry(retries_max, backoff_factor=RETRY_FIRST_S, backoff_max=RETRY_MAX_S)
    while retries.total:
        try:
            return read()
        except _REQUEST_ERRORS:
            retries = retries.increment()
            retries.sleep()
    return read()


def _servers(client: hcloud.Client, request: dict[str, Any]) -> list[BoundServer]:
    selector = f"{OWNER_LABEL}={request['owner']}"
    return client.servers.get_all(name=request["name"] or None, label_selector=selector)


def _delete(client: hcloud.Client, request: dict[str, Any]) -> list[BoundAction]:
    try:
        return [item.delete() for item in _servers(client, request) if item.name == request["name"]]
    except hcloud.APIException as error:
        # The library repeats a request whose answer was lost.
        if error.code != "not_found" or _servers(client, request):
            raise
        return []


def _create(client: hcloud.Client, request: dict[str, Any]) -> list[BoundAction]:
    """Return the actions that create, connect and start the server."""
    try:
        return _order(client, request)
    except _REQUEST_ERRORS:
        # The server exists if only the answer was lost.
        if not (servers := _retry(lambda: _servers(client, request), LOOKUP_RETRIES_MAX)):
            raise
        return _retry(servers[0].get_actions, request["timeoutSeconds"])


def _order(client: hcloud.Client, request: dict[str, Any]) -> list[BoundAction]:
    spec = request["parameters"]
    group = int(spec.get("placementGroup", 0))
    response = client.servers.create(
        request["name"],
        ServerType(name=spec["serverType"]),
        Image(name=spec["image"]),
        location=Location(name=spec["location"]),
        ssh_keys=[SSHKey(name=name) for name in spec.get("sshKeys", ())],
        networks=[Network(int(number)) for number in spec.get("networks", ())],
        firewalls=[Firewall(int(number)) for number in spec.get("firewalls", ())],
        user_data=request["userData"],
        labels={OWNER_LABEL: request["owner"], POOL_LABEL: request["pool"]},
        placement_group=PlacementGroup(group) if group else None,
        public_net=ServerCreatePublicNetwork(
            enable_ipv4=spec.get("publicIPv4", True), enable_ipv6=spec.get("publicIPv6", True)
        ),
    )
    return [response.action, *response.next_actions]


def _main() -> tuple[int, str]:
    request = json.load(sys.stdin)
    signal.alarm(request["timeoutSeconds"] + 1)  # in case the control node dies
    if not request["secret"].get("token"):
        return 1, 'the Secret has no key "token"'
    try:
        return 0, "\n".join(perform(request))
    except hcloud.APIException as error:
        return 1, f"{error.message} ({error.code})"
    except hcloud.HCloudException as error:
        return 1, str(error)
    except requests.RequestException as error:
        return 1, f"cannot reach {request['parameters']['endpoint']}: {type(error).__name__}"


if __name__ == "__main__":
    code, text = _main()
    sys.stdout.write(text)
    sys.exit(code)
