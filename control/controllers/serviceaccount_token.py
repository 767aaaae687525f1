"""The token controller, for Secrets of type `kubernetes.io/service-account-token`.

It fills each of them with a token for the ServiceAccount that it names, and deletes it when that
account is gone.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

import holdfast.control.access.trust as trust
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.rules.configs import ACCOUNT_NAME_ANNOTATION, SERVICE_ACCOUNT_TOKEN
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import key_of
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

SECRETS = "secrets"
ACCOUNTS = "serviceaccounts"
ACCOUNT_UID_ANNOTATION = "kubernetes.io/service-account.uid"
ACCOUNT_WAIT_S = 10.0
"""How long a new Secret waits for its account, which may come later in the same manifest."""


class TokenSecretController:
    """Fills in and deletes token Secrets. A key names a Secret."""

    name = "serviceaccount-token-controller"
    interval_s = 0.0

    def __init__(self, ca_pem: bytes, issue: Callable[[core.ServiceAccount, str], str]) -> None:
        """Create the controller.

        `issue` takes a ServiceAccount and the name of a Secret, and returns a token.
        """
        self._ca_pem = ca_pem
        self._issue = issue
        # The keys of the token Secrets, by the namespace and name of their ServiceAccount.
        self._by_account: dict[tuple[str, str], dict[ReconcileKey, None]] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            SECRETS: self._secret_changed,
            ACCOUNTS: self._account_changed,
            trust.KEY.resource: self._all_secrets,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Fill in what the Secret lacks, or delete it."""
        entry = view.get(SECRETS, key.namespace, key.name)
        if entry is None or entry.message.type != SERVICE_ACCOUNT_TOKEN:
            return NOTHING
        meta = entry.message.metadata
        if meta.HasField("deletionTimestamp"):
            return NOTHING
        account = view.get(ACCOUNTS, *_account_of(entry))
        uid = meta.annotations.get(ACCOUNT_UID_ANNOTATION, "")
        if account is not None and uid in ("", account.message.metadata.uid):
            return self._fill(entry, account.message, trust.pem_in_view(view) or self._ca_pem)
        wait_until = meta.creationTimestamp.seconds + ACCOUNT_WAIT_S
        if not uid and now < wait_until:
            return Decision(requeue_at=wait_until)
        return Decision([WriteAction(Intent(IntentVerb.DELETE, *entry.key, uid=meta.uid))])

    def _fill(self, entry: CacheEntry, account: core.ServiceAccount, ca_pem: bytes) -> Decision:
        if entry.message.immutable:
            return NOTHING  # the write would be rejected
        secret: core.Secret = entry.copy_message()
        secret.metadata.annotations[ACCOUNT_UID_ANNOTATION] = account.metadata.uid
        secret.data["ca.crt"] = ca_pem
        if not secret.data.get("namespace"):
            secret.data["namespace"] = entry.key.namespace.encode()
        if not secret.data.get("token"):
            secret.data["token"] = self._issue(account, entry.key.name).encode()
        if secret == entry.message:
            return NOTHING
        return Decision([WriteAction(Intent.update_of(entry, secret))])

    def _secret_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        old, new = update.old, update.new
        if old is not None and old.message.type == SERVICE_ACCOUNT_TOKEN:
            multimaps.discard(self._by_account, _account_of(old), key_of(old))
        if new is None or new.message.type != SERVICE_ACCOUNT_TOKEN:
            return ()
        key = key_of(new)
        self._by_account.setdefault(_account_of(new), {})[key] = None
        return (key,)

    def _all_secrets(self, _view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
        return [key for secrets in self._by_account.values() for key in secrets]

    def _account_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return tuple(self._by_account.get(update.entry.key[1:], ()))


def _account_of(secret: CacheEntry) -> tuple[str, str]:
    name = secret.message.metadata.annotations.get(ACCOUNT_NAME_ANNOTATION, "")
    return secret.key.namespace, name


REGISTRATION = ControllerRegistration(
    create=lambda context: (
        TokenSecretController(keys.ca_pem, keys.issue_token)
        if (keys := context.credentials)
        else None
    ),
    runs_in_plan=False,
    order=370,
)
