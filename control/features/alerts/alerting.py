"""Joins the parts of alerting. `setup` loads this module when alerts are first used."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.features.alerts import alerts
from holdfast.api.features.alerts.alerts import RECEIVERS
from holdfast.api.rpc.v1.alerts_pb2 import TestReceiverReply, TestReceiverRequest
from holdfast.control.features.alerts import notifications
from holdfast.control.features.alerts.context import AlertContext
from holdfast.control.features.alerts.courier import AlertCourier
from holdfast.control.features.alerts.evaluator import AlertEvaluator
from holdfast.control.features.alerts.notifier import AlertNotifier
from holdfast.control.features.alerts.process import start_sender
from holdfast.control.features.alerts.sender.protocol import SendError, SendOrder, SendResult
from holdfast.control.monitoring.families import counter
from holdfast.control.planning.overview.survey import ProblemSurveyor

if TYPE_CHECKING:
    from prometheus_client.metrics_core import Metric

    from holdfast.control.cluster.manager import ControlManager

TEAM_TESTS_MAX = 4
"""The most teams that test a receiver at once. Each audience runs one test at a time."""


class Alerting:
    """The alerting of one control node."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager
        self._context = AlertContext(manager)
        self._testing: set[str] = set()
        self.courier = AlertCourier(self._context, manager.admin_endpoint)

    async def lead(self, term: int) -> None:
        """Evaluate and send alerts, until no receiver is left."""
        manager, context = self._manager, self._context
        surveyor = ProblemSurveyor(manager.cache, manager.planner, manager.clock)
        evaluator = AlertEvaluator(context, surveyor, term)
        notifier = AlertNotifier(context, self.courier, lambda: evaluator.is_working, term)
        async with asyncio.TaskGroup() as group:
            notifying = group.create_task(notifier.run())
            await evaluator.run()
            notifying.cancel()

    def metrics(self) -> Iterator[Metric]:
        """Yield the number of this control node's deliveries."""
        text = "Attempts to send a notification or a heartbeat."
        attempts = dict(self.courier.attempts)
        yield counter("holdfast_alert_deliveries_total", text, ("type", "result"), attempts)

    async def test(self, request: TestReceiverRequest) -> TestReceiverReply:
        """Try a URL or a receiver for a caller who is authorized. Raises ApiError."""
        audience = request.namespace
        if audience in self._testing or (audience and len(self._testing) >= TEAM_TESTS_MAX):
            raise ApiError(Reason.TOO_MANY_REQUESTS, "another receiver is being tested: try again")
        self._testing.add(audience)
        try:
            result = await (self._test_receiver if request.name else self._test_url)(request)
        except (SendError, ValueError) as error:
            result = SendResult(str(error))
        finally:
            self._testing.remove(audience)
        if result.error:
            raise ApiError(Reason.BAD_REQUEST, result.error)
        return TestReceiverReply(service=result.service)

    async def _test_receiver(self, request: TestReceiverRequest) -> SendResult:
        context, resource = self._context, RECEIVERS.of(request.namespace)
        entry = context.cache.get(resource, request.namespace, request.name)
        if entry is None:
            raise not_found(resource, request.name)
        if context.is_restored(entry.message):
            raise SendError(
                "the receiver was restored, and is paused until `holdfast alerts resume`"
            )
        request.url = context.url_of(entry.message)
        request.is_heartbeat = bool(entry.message.spec.heartbeatSeconds)
        result = await self._test_url(request)
        if not request.dry_run:
            await context.report_delivery(entry, result.error)
        return result

    async def _test_url(self, request: TestReceiverRequest) -> SendResult:
        context, audience, notification = self._context, request.namespace, None
        if not request.is_heartbeat:
            test_id = self._manager.random_bytes(16).hex()
            notification = notifications.for_test(audience, test_id, context.settings())
        elif audience:
            raise SendError("a heartbeat belongs to the cluster, not to a namespace")
        url = alerts.parse_url(request.url.encode())
        async with start_sender(
            SendOrder(url, notification, await context.policy_of(audience))
        ) as sender:
            return sender.checked if request.dry_run else await sender.send()
