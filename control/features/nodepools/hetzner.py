"""The provider for Hetzner Cloud, which `providers` runs as a child process for each call.

It sees only the servers that have the pool's UID in a label.
"""

from __future__ import annotations

import json
import signal
import sys
from typing import Any

import hcloud
import requests
from hcloud.firewalls import Firewall
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.networks import Network
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer
from hcloud.ssh_keys import SSHKey

from holdfast.api.features.nodepools.pools import POOL_LABEL

OWNER_LABEL = "holdfast.dev/node-pool-uid"
REQUEST_S = 30.0
POLL_S = 3.0
"""A project may send 3,600 requests in an hour."""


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
    try:
        if request["action"] == "create":
            _create(client, request)
        else:
            for server in _servers(client, request):
                if server.name == request["name"]:
                    server.delete().wait_until_finished()
    except hcloud.APIException as error:
        # The library repeats a request whose answer was lost, which then fails in these ways.
        is_repeated = error.code in ("uniqueness_error", "not_found")
        if not is_repeated or bool(_servers(client, request)) != (request["action"] == "create"):
            raise
    return []


def _servers(client: hcloud.Client, request: dict[str, Any]) -> list[BoundServer]:
    selector = f"{OWNER_LABEL}={request['owner']}"
    return client.servers.get_all(name=request["name"] or None, label_selector=selector)


def _create(client: hcloud.Client, request: dict[str, Any]) -> None:
    spec = request["parameters"]
    client.servers.create(
        request["name"],
        ServerType(name=spec["serverType"]),
        Image(name=spec["image"]),
        location=Location(name=spec["location"]),
        ssh_keys=[SSHKey(name=name) for name in spec.get("sshKeys", ())],
        networks=[Network(int(number)) for number in spec.get("networks", ())],
        firewalls=[Firewall(int(number)) for number in spec.get("firewalls", ())],
        user_data=request["userData"],
        labels={OWNER_LABEL: request["owner"], POOL_LABEL: request["pool"]},
    ).action.wait_until_finished()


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
