"""A program that calls the strategies of 5b574466 and reads its tables, features included."""

import pytest

from holdfast.api import kinds
from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.builtin.networking import KINDS
from holdfast.api.core.v1.core_pb2 import Namespace
from holdfast.api.errors import ApiError
from holdfast.control.access.rbac.bootstrap_policy import BINDINGS, ROLES
from holdfast.control.registry.strategies import for_kind
from holdfast.control.registry.strategies.namespaces import NamespaceStrategy

templates = Namespace(metadata={"labels": {"holdfast.dev/templates-for": "shop"}})
assert len(NamespaceStrategy().validate_status(templates, Namespace(), None)) == 1
web = Deployment(metadata={"annotations": {"holdfast.dev/canary-steps": "soon"}})
with pytest.raises(ApiError, match="canary-steps"):
    for_kind(kinds.by_resource("deployments.apps")).admit(web, None, None)

assert "\nholdfast:federation-member\n" in ROLES
assert "\nholdfast:federation-member group" in BINDINGS
assert KINDS[2].kind == "Ingress"
