"""From an intent to a draft: which kind, which way. Pure module.

The one entry into what the other pure modules of the registry decide.
"""

from __future__ import annotations

import holdfast.control.registry.changes as changes
import holdfast.control.registry.removal as removal
import holdfast.control.registry.strategies as strategies
import holdfast.control.registry.subresources as subresources
from holdfast.api import kinds
from holdfast.api.customs.served import by_resource
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.control.registry.creation import Creation
from holdfast.control.registry.drafts import Draft, Situation
from holdfast.control.registry.intents import Intent, Verb
from holdfast.control.registry.ownership import applies
from holdfast.control.store.commands import Key


class Preparation:
    """Prepares the intents of one group of writes, while their namespaces are kept."""

    __slots__ = ("_creations", "_shared", "_situation")

    def __init__(self, situation: Situation) -> None:
        self._shared = self._situation = situation
        self._creations: dict[str, Creation] = {}  # by resource

    def draft(self, intent: Intent, key: Key) -> Draft:
        """The draft of one intent. key: `key_of` it. Raises ApiError; then every address it chose
        is free again."""
        situation = self._shared.of(intent)
        if situation.caller is not self._situation.caller:
            self._situation, self._creations = situation, {}
        situation.fresh.clear()
        try:
            if intent.verb is Verb.CREATE:
                return self._created(intent, key)
            if intent.verb is Verb.APPLY:
                return self._applied(intent, key)
            return _changed(intent, served(intent, situation), situation)
        except ApiError:
            situation.reserved.difference_update(situation.fresh)
            raise

    def _applied(self, intent: Intent, key: Key) -> Draft:
        kind = served(intent, self._situation)
        intent = applies.decided(intent, key, kind, self._situation)
        if intent.verb is Verb.UPDATE:
            return _changed(intent, kind, self._situation)
        return self._created(intent, key)

    def _created(self, intent: Intent, key: Key) -> Draft:
        creation = self._creation(intent)
        if self._situation.showing:
            return creation.shown(intent, key)
        draft = creation.draft(intent, key)
        if intent.applied is not None:  # somebody else may make it first: then it is updated
            draft.generated = True
        return draft

    def _creation(self, intent: Intent) -> Creation:
        found = self._creations.get(intent.resource)
        if found is None or intent.subresource:
            kind = served(intent, self._situation)
            _check_whole(intent, kind)
            found = Creation(kind, self._situation)
            if not kinds.is_custom(intent.resource):  # whose next object may be of another version
                self._creations[intent.resource] = found
        return found


def served(intent: Intent, situation: Situation) -> Kind:
    """The kind of what is written, in the version that the object says.

    Raises ApiError NotFound for an unknown one (internal ones too), NotImplemented for one that
    is not built.
    """
    if not kinds.is_custom(intent.resource):
        return kinds.require_stored(kinds.by_resource(intent.resource))
    return by_resource(situation.view, intent.resource, version_of(intent))


def version_of(intent: Intent) -> str:
    """The version of the API in which an object of a defined kind is written, "" = nobody says."""
    if intent.subresource == "scale":
        return ""
    if intent.applied is not None:
        return str(intent.applied.config.get("apiVersion", "")).rpartition("/")[2]
    return str(getattr(intent.message, "version", ""))


def stands_alone(intent: Intent) -> bool:
    """Whether this intent may write more than its object (addresses, disruption budgets), and so
    needs an atomic commit of its own."""
    if intent.spends:
        return True
    return not intent.subresource and strategies.has_addresses(intent.resource)


def key_of(intent: Intent) -> Key:
    """The key an intent is about, name "" when it will be generated."""
    namespace, name = intent.namespace, intent.name
    if not (namespace and name) and intent.message is not None:
        metadata = intent.message.metadata
        namespace, name = namespace or metadata.namespace, name or metadata.name
    return Key(intent.resource, namespace, name)


def _changed(intent: Intent, kind: Kind, situation: Situation) -> Draft:
    if intent.verb is Verb.DELETE:
        _check_whole(intent, kind)
        target = changes.Target(intent, kind, situation)
        return removal.delete(target, intent, kind, situation)
    if intent.message is None:
        raise ApiError(Reason.BAD_REQUEST, f"no {kind.kind} was sent to update", kind.kind)
    if intent.subresource:
        return subresources.of(kind, intent.subresource)(intent, kind, situation)
    return changes.update(intent, kind, situation)


def _check_whole(intent: Intent, kind: Kind) -> None:
    if intent.subresource:
        message = (
            f'a {intent.verb} is of a whole object, not of its subresource "{intent.subresource}"'
        )
        raise ApiError(Reason.METHOD_NOT_ALLOWED, message, kind.kind)
