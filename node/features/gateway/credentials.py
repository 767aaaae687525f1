"""Obtains the certificate of this node's gateway. Writing it starts the gateway.

A gateway is needed while the Node has the gateway label and any Service has `SERVICE_LABEL`. Only a
labelled node watches for such Services.

A keeper lives for as long as the node uses one certificate, and requests a new gateway certificate
with the same lifetime. The gateway's is therefore renewed with the node's, and never expires first.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from pathlib import Path

import structlog

from holdfast.api.client import Client, Event, EventType, Reflector
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import SERVICE_LABEL
from holdfast.api.local import gateway_files
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.tls import bootstrap, credentials
from holdfast.system.process.concurrency import wait_for_event

CHECK_S = 1.0
"""The interval between checks that a needed gateway has not just retired and deleted its files."""
RETRY_MIN_S = 0.1
RETRY_MAX_S = 10.0

log = structlog.get_logger()


class GatewayCredentialsKeeper:
    """Keeps the gateway's credentials. Start `run` as a task, and pass it the Node's events."""

    def __init__(self, client: Client, ca_pem: bytes, node_directory: Path) -> None:
        """`client` is connected as the node."""
        self._client = client
        self._ca_pem = ca_pem
        self._credentials = node_directory / gateway_files.CREDENTIALS
        self._withdrawn = node_directory / gateway_files.WITHDRAWN
        self._is_labelled: bool | None = None  # None until the Node has been seen.
        self._is_current = False  # Whether this keeper wrote the credentials since `refresh`.
        self._changed = asyncio.Event()

    def on_node(self, batch: list[Event]) -> None:
        """Handle the events of this node's Node."""
        event = batch[-1]
        has_label = event.object.metadata.labels.get(GATEWAY_NODE_LABEL) == "true"
        is_labelled = has_label and event.type is not EventType.DELETED
        if is_labelled != self._is_labelled:
            self._is_labelled = is_labelled
            self._changed.set()

    def refresh(self) -> None:
        """Replace the credentials, if there are any, because the control nodes have changed."""
        self._is_current = False
        self._changed.set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self._changed.wait()
            if self._is_labelled:
                await self._while_labelled()
            self._changed.clear()
            if self._is_labelled:  # The label came back while the watch was ending.
                self._changed.set()
            elif self._is_labelled is False:
                with contextlib.suppress(OSError):  # Without credentials, there is no directory.
                    self._withdrawn.touch(0o600)

    async def _while_labelled(self) -> None:
        with contextlib.suppress(OSError):
            self._withdrawn.unlink()
        services = Reflector(
            self._client,
            "services",
            labels=SERVICE_LABEL,
            on_batch=lambda _batch: self._changed.set(),
            latest_only=True,
        )
        backoff = JitteredBackoff(RETRY_MIN_S, RETRY_MAX_S)
        async with asyncio.TaskGroup() as group:
            watch = group.create_task(services.run())
            while self._is_labelled:
                self._changed.clear()
                wait_s = CHECK_S if services.objects else None
                # A gateway that is no longer needed must still reach the leader to learn that.
                exist = credentials.exist(self._credentials)
                is_good = self._is_current and credentials.are_complete(self._credentials)
                if (exist or services.objects) and not is_good:
                    if await self._write():
                        backoff.reset()
                    else:
                        wait_s = backoff.next_s(random.random())  # noqa: S311
                await wait_for_event(self._changed, wait_s)
            watch.cancel()

    async def _write(self) -> bool:
        """Request and save new credentials, and return whether that succeeded."""
        self._is_current = True  # `refresh` may clear it during the request.
        try:
            endpoint = await bootstrap.certify_gateway(self._client, self._ca_pem)
            self._credentials.parent.mkdir(mode=0o700, exist_ok=True)
            await asyncio.to_thread(credentials.save, self._credentials, endpoint)
        except (ApiError, OSError) as error:
            log.warning("the gateway got no certificate", why=str(error))
            self._is_current = False
            return False
        log.info("the gateway got a certificate")
        return True
