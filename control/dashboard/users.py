"""The actions of the page of users, and the login link for a phone. All run as the viewer.

The fields `kind`, `namespace` and `name` name a subject. `scope` is the namespace in which a role
applies, or "" for the whole cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import asdict
from typing import Any

from holdfast.api import codec, kubeconfig, users
from holdfast.api.authentication.v1.authentication_pb2 import TokenRequestSpec
from holdfast.api.client import Endpoint
from holdfast.api.errors import Reason
from holdfast.api.identity import ADMINS
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS, CLUSTER_ROLES
from holdfast.api.rbac.v1.rbac_pb2 import ClusterRole
from holdfast.api.rpc.v1 import cluster_pb2, dashboard_pb2
from holdfast.api.selectors.searches import RowSearch
from holdfast.api.users import bindings, login_links, operations
from holdfast.api.users.bindings import ACCOUNT, GROUP, SUBJECT_KINDS, USER, SubjectKey
from holdfast.api.users.operations import ACCOUNTS
from holdfast.api.values import names
from holdfast.control.access import authorize, revocations
from holdfast.control.access.rbac.defaults import BOOTSTRAPPING
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields, form_error
from holdfast.control.dashboard.subjects import SubjectDirectory
from holdfast.control.dashboard.tables import SEARCH_CHARACTERS_MAX
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.timeslice import Slices

OBJECTS_MAX = 2000
"""The most objects of each kind that are read for the list."""
SUBJECTS_MAX = 200
TOKEN_DAYS_MAX = 365
_REQUESTS = "certificatesigningrequests.certificates.k8s.io"
_USER_FACING_ROLES = ("view", "edit", "admin", "cluster-admin")
_REVOKE = "/holdfast.api.rpc.v1.Access/RevokeCertificate"


async def _list_users(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the subjects. It needs the RoleBindings, and adds whatever else the user may list."""
    namespace = fields.text("namespace")
    search = RowSearch(fields.text("search", SEARCH_CHARACTERS_MAX))
    directory, roles, slices = SubjectDirectory(), dict.fromkeys(_USER_FACING_ROLES), Slices()
    warnings: list[str] = []

    async def read(resource: str, scope: str, add: Callable[[Any], None]) -> bool:
        """Return whether all objects of the resource were added."""
        if resource != BINDINGS and not viewer.may("list", resource, scope):
            return False
        listed = await viewer.client.list(resource, scope, limit=OBJECTS_MAX)
        for message in listed.objects:
            add(message)
            await slices.pause()
        if listed.continue_token:
            warnings.append(f"only the first {OBJECTS_MAX} {resource} were read")
        return not listed.continue_token

    def add_role(role: ClusterRole) -> None:
        if BOOTSTRAPPING not in role.metadata.labels:
            roles[role.metadata.name] = None

    await read(BINDINGS, namespace, directory.add_binding)
    if not await read(CLUSTER_BINDINGS, "", directory.add_binding):
        warnings.append("others may have access through cluster-wide roles that are not shown")
    await read(ACCOUNTS, namespace, directory.add_account)
    await read(CLUSTER_ROLES, "", add_role)
    if not namespace:
        await read(_REQUESTS, "", directory.add_request)
    keys = directory.matching(search, built_in=fields.flag("system"))
    if len(keys) > SUBJECTS_MAX:
        warnings.append(f"only {SUBJECTS_MAX} of {len(keys)} are shown: search for the others")
    rows = []
    for key in keys[:SUBJECTS_MAX]:
        is_missing, revoked_at_ms = _is_missing(viewer, key), _revoked_at_ms(viewer, key)
        rows.append(directory.row(key, is_missing=is_missing, revoked_at_ms=revoked_at_ms))
        await slices.pause()
    await send({"subjects": rows, "roles": list(roles), "warnings": warnings})


def _is_missing(viewer: DashboardViewer, key: SubjectKey) -> bool:
    """Return whether a subject is a service account that the user would find to be gone."""
    return (
        key.kind == ACCOUNT
        and viewer.cache.get(ACCOUNTS, key.namespace, key.name) is None
        and viewer.may("get", ACCOUNTS, key.namespace)
    )


def _revoked_at_ms(viewer: DashboardViewer, key: SubjectKey) -> int:
    """Return when a user's certificates were revoked, or 0. Only those who may revoke learn it."""
    if key.kind != USER or ADMINS not in viewer.identity.groups:
        return 0
    row = viewer.cache.get(revocations.RESOURCE, "", key.name)
    return 0 if row is None else revocations.time_ms(row.data)


def _subject(fields: JsonFields) -> SubjectKey:
    kind, name = fields.text("kind"), fields.text("name")
    check_fields(
        kind="" if kind in SUBJECT_KINDS else f"must be one of {', '.join(SUBJECT_KINDS)}",
        name="" if name.strip() else "a name is required",
    )
    return SubjectKey(kind, fields.required_text("namespace") if kind == ACCOUNT else "", name)


async def _grant_role(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    subject, role = _subject(fields), fields.required_text("role")
    subject = subject._replace(name=subject.name.strip())
    with (
        blaming("role", Reason.NOT_FOUND, Reason.ALREADY_EXISTS, Reason.FORBIDDEN),
        blaming("scope", Reason.BAD_REQUEST),
    ):
        report = await operations.grant_role(viewer.client, subject, role, fields.text("scope"))
    await send(asdict(report))


async def _remove_role(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Take a subject out of a binding, and delete the binding if it has no other."""
    subject, scope, name = _subject(fields), fields.text("scope"), fields.required_text("binding")
    binding = await viewer.client.get(bindings.resource_of(scope), name, scope)
    if subject.is_in(binding):
        await operations.withdraw_roles(viewer.client, subject, [binding])


async def _add_user(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Create a service account with its binding, or neither, and send a token."""
    namespace, name = fields.required_text("namespace"), fields.text("name").strip()
    check_fields(name=names.subdomain(name) if name else "a name is required")
    subject, spec = SubjectKey(ACCOUNT, namespace, name), _token_spec(fields)
    role, scope = fields.required_text("role"), fields.text("scope")
    authorize(
        viewer.identity,
        "create",
        ACCOUNTS,
        namespace=namespace,
        name=name,
        subresource="token",
        view=viewer.cache,
    )
    if await _has_hidden_roles(viewer, subject):
        check_fields(name="this name has roles outside the namespace: choose another")
    with (
        blaming("name", Reason.ALREADY_EXISTS),
        blaming("role", Reason.NOT_FOUND),
        blaming("scope", Reason.BAD_REQUEST),
    ):
        report = await operations.add_user(viewer.client, subject, role, scope, may_exist=False)
    await send(await _issue_token(viewer, subject, spec, fields) | asdict(report))


async def _has_hidden_roles(viewer: DashboardViewer, account: SubjectKey) -> bool:
    """Return whether a binding names the account that `operations.list_bindings` would not find."""
    slices = Slices()
    for resource in (CLUSTER_BINDINGS, BINDINGS):
        if viewer.may("list", resource):
            continue
        for entry in viewer.cache.list(resource):
            if entry.key.namespace != account.namespace and account.is_in(entry.message):
                return True
            await slices.pause()
    return False


async def _create_token(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    account = SubjectKey(ACCOUNT, fields.required_text("namespace"), fields.required_text("name"))
    await send(await _issue_token(viewer, account, _token_spec(fields), fields))


def _token_spec(fields: JsonFields) -> TokenRequestSpec:
    return TokenRequestSpec(expirationSeconds=fields.integer("days", 1, TOKEN_DAYS_MAX, 1) * 86400)


async def _issue_token(
    viewer: DashboardViewer, account: SubjectKey, spec: TokenRequestSpec, fields: JsonFields
) -> dict[str, Any]:
    status = await viewer.client.account_token(account.name, account.namespace, spec)
    cluster = await _cluster_entry(viewer, fields.text("host"))
    tree = kubeconfig.for_token(cluster, account.name, status.token, fields.text("scope"))
    expiry = status.expirationTimestamp.seconds
    return {"token": status.token, "expiry": expiry, "kubeconfig": codec.dump_yaml(tree)}


async def _cluster_entry(viewer: DashboardViewer, host: str) -> dict[str, Any]:
    """Return a kubeconfig's cluster. The address that the browser uses comes first."""
    status = await viewer.client.status()
    addresses = [address for member in status.members for address in member.endpoints]
    addresses.sort(key=lambda address: not address.startswith(f"{host}:"))
    published = viewer.cache.get("configmaps", users.HOME, "kube-root-ca.crt")
    ca_pem = published.message.data.get("ca.crt", "").encode() if published else b""
    first, _, port = addresses[0].rpartition(":")
    endpoint = Endpoint(tuple(addresses), ca_pem, cluster_id=status.cluster_id)
    return kubeconfig.cluster_entry(endpoint, f"https://{first}:{int(port) - 1}")


async def _revoke(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Revoke a user's certificates or delete a service account, and remove the user's roles.

    A program's service account keeps its bindings, which belong to the program's manifests.
    """
    subject = _subject(fields)
    check_fields(
        kind="a group has no credentials" if subject.kind == GROUP else "",
        name="you would lock yourself out" if subject.user == viewer.identity.name else "",
    )
    removed: list[bindings.Binding] | None = None
    if subject.kind == USER:
        request = cluster_pb2.RevokeCertificateRequest(identity=subject.name)
        await viewer.client.unary(_REVOKE, request, cluster_pb2.RevokeCertificateReply.FromString)
        if not fields.flag("keepRoles"):
            _, removed = await operations.find_user(viewer.client, subject)
            await operations.withdraw_roles(viewer.client, subject, removed)
    elif (removed := await operations.remove_user(viewer.client, subject)) is None:
        await viewer.client.delete(ACCOUNTS, subject.name, subject.namespace)
    await send({"removedRoles": bindings.describe_roles(removed or ())})


async def _login_link(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send a login link whose session ends no later than the viewer's. The URL is not contacted."""
    if (origin := login_links.parse_origin(fields.text("url"))) is None:
        raise form_error({"url": login_links.ORIGIN_RULE})
    request = dashboard_pb2.CreateLoginRequest(session_s=login_links.SESSION_S_MAX)
    read = dashboard_pb2.DashboardLogin.FromString
    login = await viewer.client.unary(login_links.CREATE_LOGIN, request, read)
    link = login_links.login_link(origin, login.code)
    await send({"link": link, "image": await asyncio.to_thread(_qr_image, link)})


def _qr_image(text: str) -> str:
    import segno

    return segno.make_qr(text).svg_data_uri(light="white", omitsize=True)


ACTIONS = {
    "users": _list_users,
    "grant-role": _grant_role,
    "remove-role": _remove_role,
    "add-user": _add_user,
    "create-token": _create_token,
    "revoke": _revoke,
    "login-link": _login_link,
}
