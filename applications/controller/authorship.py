"""The author of a release, as whom it reads and writes (I15).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.authentication.v1.authentication_pb2 import UserInfo
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.applications.model import records
from holdfast.control.access.authorization import decide
from holdfast.control.registry.intents import IntentVerb

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.registry.drafts import RegistryView

CONTROLLER = identity.for_controller(records.CONTROLLER)
GENERATION = "holdfast.dev/application-generation"
"""On a release: the generation of the Application whose spec has requested it."""
REPEATS = "holdfast.dev/repeats-release"
"""On a release: the number of the one whose overrides it requests again after a rollback."""

Access = tuple[str, str, str]
"""A verb, a resource and the name of an object."""


def user_info_of(author: Identity) -> UserInfo:
    """Return an identity in the form in which it is stored."""
    user = UserInfo(username=author.name, groups=author.groups)
    if author.uid:
        user.uid = author.uid
    for key, values in author.extra:
        user.extra.get_or_create(key).items.extend(values)
    return user


def identity_of(user: UserInfo) -> Identity:
    """Return the identity of a stored author."""
    extra = tuple((key, tuple(values.items)) for key, values in sorted(user.extra.items()))
    return Identity(user.username, tuple(user.groups), user.uid, extra)


def authorize(
    view: ClusterView | RegistryView, author: Identity, namespace: str, needed: Iterable[Access]
) -> None:
    """Raise ApiError unless the author may do all of this now."""
    for verb, resource, name in dict.fromkeys(needed):
        named = "" if verb == IntentVerb.CREATE else name
        decision = decide(author, verb, resource, namespace=namespace, name=named, view=view)
        if not decision.allowed:
            raise ApiError(Reason.FORBIDDEN, decision.reason)
