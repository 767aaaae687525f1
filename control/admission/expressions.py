"""The CEL environment of admission policies, and a cache of compiled expressions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.control import cel
from holdfast.control.admission import authorizer
from holdfast.control.cel.functions.library import CelLibrary, traversal_cost
from holdfast.control.cel.types import BOOL, DYN, STRING, CelType, list_of, map_of, object_of
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api

CACHED = 4096  # The size of the cache of compiled expressions.

_KIND = object_of(
    "kubernetes.GroupVersionKind", dict.fromkeys(("group", "version", "kind"), STRING)
)
_RESOURCE = object_of(
    "kubernetes.GroupVersionResource", dict.fromkeys(("group", "version", "resource"), STRING)
)
_USER = object_of(
    "kubernetes.UserInfo",
    {
        "username": STRING,
        "uid": STRING,
        "groups": list_of(STRING),
        "extra": map_of(list_of(STRING)),
    },
)
_REQUEST = object_of(
    "kubernetes.AdmissionRequest",
    {
        "kind": _KIND,
        "resource": _RESOURCE,
        "subResource": STRING,
        "requestKind": _KIND,
        "requestResource": _RESOURCE,
        "requestSubResource": STRING,
        "name": STRING,
        "namespace": STRING,
        "operation": STRING,
        "userInfo": _USER,
        "dryRun": BOOL,
        "options": DYN,
    },
)
library = CelLibrary()
"""The CEL `jsonpatch` library, with which mutations build JSON patch paths."""


@library.function("jsonpatch.escapeKey", "string -> string", cost=traversal_cost)
def escape_key(name: str) -> str:
    """Escape a key for use in a JSON pointer (RFC 6901)."""
    return name.replace("~", "~0").replace("/", "~1")


class _AnyFields(Mapping[str, CelType]):
    """The fields of an untyped object: every name exists and has a dynamic type."""

    def __getitem__(self, name: str) -> CelType:
        return DYN

    def __contains__(self, name: object) -> bool:
        return True

    def __iter__(self) -> Iterator[str]:
        return iter(())

    def __len__(self) -> int:
        return 0


_ANY = _AnyFields()
CONFIGURATION = object_of("Object", _ANY)
"""The result type of an ApplyConfiguration expression: `Object{spec: Object.spec{…}}`."""
_OPERATION = object_of("JSONPatch", {**dict.fromkeys(("op", "path", "from"), STRING), "value": DYN})
PATCH = list_of(_OPERATION)
"""The result type of a JSONPatch expression."""


class _ConstructibleTypes(_AnyFields):
    """The types that mutation expressions may construct."""

    def get(self, name: str, default: Any = None) -> Any:
        if name == _OPERATION.name:
            return _OPERATION
        return object_of(name, _ANY) if name.partition(".")[0] == "Object" else default


_CONSTRUCTIBLE = _ConstructibleTypes()
_BASE_VARIABLES = {"object": DYN, "oldObject": DYN, "request": _REQUEST, "namespaceObject": DYN}
_AUTHORIZER_VARIABLES = {
    "authorizer": authorizer.CelAuthorizer.cel_type,
    "authorizer.requestResource": authorizer.ResourceCheck.cel_type,
}


class PolicyEnvironment(NamedTuple):
    """The options that determine what an expression can use besides the request."""

    params: bool = False
    """Whether `params` is declared."""
    access: bool = True
    """Whether `authorizer` is declared."""
    mutating: bool = False
    """Whether the expression may construct objects and patches."""
    variables: tuple[tuple[str, CelType], ...] | None = None
    """The names and types of the policy's variables, or None if `variables` is not declared."""


def declarations(environment: PolicyEnvironment) -> dict[str, CelType]:
    """Return the declared variables of an environment and their types."""
    declared = dict(_BASE_VARIABLES)
    if environment.params:
        declared["params"] = DYN
    if environment.access:
        declared |= _AUTHORIZER_VARIABLES
    if environment.variables is not None:
        declared["variables"] = object_of("kubernetes.variables", dict(environment.variables))
    return declared


@sized_cache(CACHED)
def compile_expression(
    source: str, environment: PolicyEnvironment, result: CelType | None = None
) -> cel.CelProgram:
    """Compile an expression, or return it from the cache. Raises CompileError.

    `result` is the type that the expression must have, or None for any type.
    """
    declared = declarations(environment)
    if environment.mutating:
        libraries = (authorizer.library, library)
        return cel.compile(source, declared, result, objects=_CONSTRUCTIBLE, libraries=libraries)
    return cel.compile(source, declared, result, libraries=(authorizer.library,))


def compile_variables(
    variables: Iterable[api.Variable], environment: PolicyEnvironment
) -> tuple[PolicyEnvironment, dict[str, cel.CelProgram]]:
    """Compile a policy's variables, each of which can use the earlier ones.

    Returns the environment that declares all of them, and their programs. Raises CompileError.
    """
    programs: dict[str, cel.CelProgram] = {}
    for variable in variables:
        variable_types = tuple((name, program.result) for name, program in programs.items())
        programs[variable.Name] = compile_expression(
            variable.Expression, environment._replace(variables=variable_types)
        )
    variable_types = tuple((name, program.result) for name, program in programs.items())
    return environment._replace(variables=variable_types), programs
