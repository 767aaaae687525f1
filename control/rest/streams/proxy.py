"""…/proxy of pods and services: a request handed on to an app, over the stream that port-forward
uses. One request a connection; what the app answers is passed on as it comes.
"""

from __future__ import annotations

import dataclasses

from multidict import CIMultiDict

from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest.messages import Response, Upgrade
from holdfast.control.rest.objects import Asked
from holdfast.control.rest.streams import relay
from holdfast.control.rest.streams.destinations import Destinations, is_tls
from holdfast.control.rest.streams.opening import Opening
from holdfast.control.webhooks import lines, pool

_ANYBODY = lines.Trust(None)
"""Nobody has said who signs an app's certificate; the stream itself leads to the right pod."""


async def answer(opening: Opening, to: Destinations, asked: Asked) -> Response | Upgrade:
    """The app's answer. Raises ApiError."""
    request, target = asked.request, asked.target
    resource, namespace = target.kind.resource, target.namespace
    wanted = to.find(asked.identity, relay.verb(request), resource, namespace, target.name)
    path = request.path.partition(f"/{target.name}/proxy")[2]
    message = relay.message(request, path, ("Host", f"{wanted.pod}:{wanted.port}"))
    tls = lines.trusting(_ANYBODY) if is_tls(target.name) else None
    stream = await opening.open(wanted, asked.identity, request.proof)
    try:
        reply = await pool.ask(await lines.through(stream, tls, ""), message)
        answered = await relay.answer(request, reply, reply.finish)
    except BaseException as error:
        stream.cut()
        is_refusal = isinstance(error, ApiError) and error.reason is not Reason.INTERNAL
        if is_refusal or not isinstance(error, lines.FAILURES):
            raise
        why = f"the app cannot be reached: {lines.why(error)}"
        raise ApiError(Reason.UNAVAILABLE, why) from None
    if isinstance(answered, Upgrade):
        return answered
    headers = CIMultiDict(answered.headers)
    if (location := headers.get("Location", "")).startswith("/"):
        headers["Location"] = request.path.removesuffix(path) + location
    return dataclasses.replace(answered, headers=headers)
