"""Tests for service account tokens: TokenRequest, the claims, and how long a token is valid.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

import base64
import json
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast.api.authentication.v1 import authentication_pb2
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.tls import jwt, keys, token_lifetimes
from holdfast.control.access.service_accounts import ISSUER, KEY, BoundObject, ServiceAccountTokens
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.verbs.token_requests import TokenRequestHandler
from tests.support.registry import ADMIN, RegistryLab, pod, registry_lab

NOW = 1_700_000_000


async def _create_account_and_pod(env: RegistryLab) -> tuple[Any, Any]:
    """Create a ServiceAccount and a pod that uses it, and return both as stored."""
    account = core.ServiceAccount()
    account.metadata.name, account.metadata.namespace = "default", "default"
    to_create = (("serviceaccounts", account), ("pods", pod("web")))
    intents = [
        Intent(IntentVerb.CREATE, resource, "default", message.metadata.name, message)
        for resource, message in to_create
    ]
    for outcome in await env.registry.commit(intents, ADMIN):
        assert not isinstance(outcome, ApiError), outcome
    entries = [env.cache.get(resource, "default", m.metadata.name) for resource, m in to_create]
    return entries[0].message, entries[1].message


def _request(**spec: Any) -> resources_pb2.CreateRequest:
    request = authentication_pb2.TokenRequest(spec=authentication_pb2.TokenRequestSpec(**spec))
    return resources_pb2.CreateRequest(
        resource="serviceaccounts",
        namespace="default",
        name="default",
        subresource="token",
        object=request.SerializeToString(),
    )


async def test_a_token_bound_to_a_pod(tmp_path: Path) -> None:
    now = [float(NOW)]
    async with registry_lab(tmp_path) as env:
        tokens = ServiceAccountTokens(env.engine, env.cache, lambda: now[0], Random(1))
        handler = TokenRequestHandler(env.cache, tokens)
        account, web = await _create_account_and_pod(env)
        bound = authentication_pb2.BoundObjectReference(kind="Pod", apiVersion="v1", name="web")
        reply = await handler.create(_request(boundObjectRef=bound), ADMIN)
        status = authentication_pb2.TokenRequest.FromString(reply.object).status
        assert status.expirationTimestamp.seconds == NOW + 3600
        claims = json.loads(base64.urlsafe_b64decode(status.token.split(".")[1] + "=="))
        assert len(claims.pop("jti")) == 36
        assert claims == {
            "aud": [ISSUER],
            "exp": NOW + 3600,
            "iat": NOW,
            "iss": ISSUER,
            "nbf": NOW,
            "sub": "system:serviceaccount:default:default",
            "kubernetes.io": {
                "namespace": "default",
                "serviceaccount": {"name": "default", "uid": account.metadata.uid},
                "pod": {"name": "web", "uid": web.metadata.uid},
            },
        }
        # Another control node, or a restored one, reads the same key from the store.
        other = ServiceAccountTokens(env.engine, env.cache, lambda: now[0], Random(2))
        identity = other.identify(status.token).identity
        assert identity.name == "system:serviceaccount:default:default"
        assert identity.groups == (
            "system:serviceaccounts",
            "system:serviceaccounts:default",
            "system:authenticated",
        )
        now[0] += 3600
        with pytest.raises(ApiError, match="has expired"):
            tokens.identify(status.token)
        now[0] -= 1
        await env.registry.commit([Intent(IntentVerb.DELETE, "pods", "default", "web")], ADMIN)
        with pytest.raises(ApiError, match="its pod was deleted"):
            tokens.identify(status.token)


async def test_a_pods_token_outlives_its_node_object(tmp_path: Path) -> None:
    async with registry_lab(tmp_path) as env:
        tokens = ServiceAccountTokens(env.engine, env.cache, lambda: float(NOW), Random(1))
        account, _ = await _create_account_and_pod(env)
        node = core.Node()
        node.metadata.name = "n1"
        intent = Intent(IntentVerb.CREATE, "nodes", "", "n1", node)
        await env.registry.commit([intent], ADMIN)
        stored_node = env.cache.get("nodes", "", "n1").message
        web = env.cache.get("pods", "default", "web").message
        issue = tokens.issue
        pod_token, _ = await issue(account, (ISSUER,), 600, BoundObject("Pod", web, stored_node))
        node_token, _ = await issue(account, (ISSUER,), 600, BoundObject("Node", stored_node))
        await env.registry.commit([Intent(IntentVerb.DELETE, "nodes", "", "n1")], ADMIN)
        assert tokens.identify(pod_token).identity.name == "system:serviceaccount:default:default"
        with pytest.raises(ApiError, match="its node was deleted"):
            tokens.identify(node_token)


async def test_token_of_a_long_terminating_pod_is_rejected(tmp_path: Path) -> None:
    now = [float(NOW)]
    async with registry_lab(tmp_path) as env:
        tokens = ServiceAccountTokens(env.engine, env.cache, lambda: now[0], Random(1))
        account, web = await _create_account_and_pod(env)
        terminating = core.Pod()
        terminating.CopyFrom(web)
        terminating.metadata.deletionTimestamp.seconds = NOW + 30
        fake_cache = SimpleNamespace(
            get=lambda resource, *key: (
                SimpleNamespace(message=terminating)
                if resource == "pods"
                else env.cache.get(resource, *key)
            )
        )
        token, _ = await tokens.issue(account, (ISSUER,), 600, BoundObject("Pod", web))
        tokens = ServiceAccountTokens(env.engine, fake_cache, lambda: now[0], Random(1))
        now[0] += 89  # The token is accepted until 60 s after the pod's deletionTimestamp.
        tokens.identify(token)
        now[0] += 1
        with pytest.raises(ApiError, match="its pod was deleted"):
            tokens.identify(token)


async def test_automount_defaults_to_the_service_accounts_setting(tmp_path: Path) -> None:
    """The account's setting is copied into the pod. An update that omits it still succeeds."""
    async with registry_lab(tmp_path) as env:
        account = core.ServiceAccount(automountServiceAccountToken=False)
        account.metadata.name, account.metadata.namespace = "default", "default"
        opted_in = pod("willing")
        opted_in.spec.automountServiceAccountToken = True
        intents = [
            Intent(IntentVerb.CREATE, resource, "default", message.metadata.name, message)
            for resource, message in (("serviceaccounts", account),)
        ]
        await env.registry.commit(intents, ADMIN)
        for message in (pod("silent"), opted_in):
            name = message.metadata.name
            await env.registry.commit(
                [Intent(IntentVerb.CREATE, "pods", "default", name, message)], ADMIN
            )
        stored = {
            name: env.cache.get("pods", "default", name).message for name in ("silent", "willing")
        }
        field = "automountServiceAccountToken"
        assert stored["silent"].spec.HasField(field)
        assert not stored["silent"].spec.automountServiceAccountToken
        assert stored["willing"].spec.automountServiceAccountToken
        updated = pod("silent")
        updated.metadata.labels["app"] = "new"
        [outcome] = await env.registry.commit(
            [Intent(IntentVerb.UPDATE, "pods", "default", "silent", updated)], ADMIN
        )
        assert not isinstance(outcome, ApiError), outcome
        assert env.cache.get("pods", "default", "silent").message.spec.HasField(field)


async def test_invalid_token_requests_and_tokens_are_rejected(tmp_path: Path) -> None:
    async with registry_lab(tmp_path) as env:
        tokens = ServiceAccountTokens(env.engine, env.cache, lambda: float(NOW), Random(1))
        handler = TokenRequestHandler(env.cache, tokens)
        with pytest.raises(ApiError, match='serviceaccounts "default" not found'):
            await handler.create(_request(), ADMIN)
        await _create_account_and_pod(env)
        reference = authentication_pb2.BoundObjectReference
        for spec, message in (
            ({"expirationSeconds": 599}, "spec.expirationSeconds: Invalid value: 599"),
            ({"boundObjectRef": reference(kind="ConfigMap", name="x")}, "Kind=ConfigMap"),
            ({"boundObjectRef": reference(kind="Pod", name="x")}, 'pods "x" not found'),
            ({"boundObjectRef": reference(kind="Pod", name="web", uID="x")}, "recreated"),
        ):
            with pytest.raises(ApiError, match=message):
                await handler.create(_request(**spec), ADMIN)
        reply = await handler.create(_request(audiences=["vault"]), ADMIN)
        token = authentication_pb2.TokenRequest.FromString(reply.object).status.token
        with pytest.raises(ApiError, match="is for a different audience: vault"):
            tokens.identify(token)
        row = env.engine.row(KEY)
        assert row is not None
        public = keys.from_pem(row.value).public_key()
        assert jwt.verify(token, public)["aud"] == ["vault"]
        head, body, signature = token.split(".")
        forged = base64.urlsafe_b64encode(b'{"aud": ["x"]}').decode().rstrip("=")
        for bad_token in (
            f"{head}.{forged}.{signature}",
            f"{head}.{body}.",
            "x",
            "a.b.c",
            token + "A",
        ):
            with pytest.raises(ApiError, match="not issued by this cluster"):
                jwt.verify(bad_token, public)


@pytest.mark.parametrize(
    ("bound", "audience", "lifetime_s", "extended"),
    [
        (True, ISSUER, 3607, True),
        (True, ISSUER, 3600, False),
        (True, "vault", 3607, False),
        (False, ISSUER, 3607, False),
    ],
)
async def test_only_the_default_token_of_a_pod_is_extended(
    tmp_path: Path, bound: bool, audience: str, lifetime_s: int, extended: bool
) -> None:
    """The default token is bound to a pod, has the cluster's audience and asks for 3607 s.

    It is valid for a year, but its reported expiry is the requested one.
    """
    async with registry_lab(tmp_path) as env:
        tokens = ServiceAccountTokens(env.engine, env.cache, lambda: float(NOW), Random(1))
        account, web = await _create_account_and_pod(env)
        bound_object = BoundObject("Pod", web) if bound else None
        token, reported_expiry = await tokens.issue(account, (audience,), lifetime_s, bound_object)
        assert token_lifetimes.unverified_validity(token) == (
            NOW,
            NOW + (365 * 86400 if extended else lifetime_s),
        )
        assert reported_expiry == token_lifetimes.nominal_expiry(token) == NOW + lifetime_s
