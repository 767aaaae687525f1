"""Validation of a pod's scheduling constraints.

These are its node selector, affinities, topology spread constraints, tolerations and scheduling
gates.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import labels, taints
from holdfast.api.objects.affinity import NAME_FIELD
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

WEIGHT_MAX = 100
ACTIONS = ("DoNotSchedule", "ScheduleAnyway")
"""The values of a topology spread constraint's `whenUnsatisfiable`."""
POLICIES = ("Honor", "Ignore")
"""The values of a topology spread constraint's `nodeAffinityPolicy` and `nodeTaintsPolicy`."""
_OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt")


def validate(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    """Validate the scheduling constraints of a pod spec."""
    if spec.nodeSelector:
        labels.validate(spec.nodeSelector, f"{path}.nodeSelector", errors)
    if spec.affinity.HasField("nodeAffinity"):
        _node_affinity(spec.affinity.nodeAffinity, f"{path}.affinity.nodeAffinity", errors)
    if spec.affinity.HasField("podAffinity"):
        _pod_affinity(spec.affinity.podAffinity, f"{path}.affinity.podAffinity", errors)
    if spec.affinity.HasField("podAntiAffinity"):
        _pod_affinity(spec.affinity.podAntiAffinity, f"{path}.affinity.podAntiAffinity", errors)
    _topology_spread_constraints(
        spec.topologySpreadConstraints, f"{path}.topologySpreadConstraints", errors
    )
    if spec.tolerations:
        _tolerations(spec.tolerations, f"{path}.tolerations", errors)
    gate_names: set[str] = set()
    if spec.HasField("schedulingGroup"):
        name, field_path = spec.schedulingGroup.podGroupName, f"{path}.schedulingGroup.podGroupName"
        if not spec.schedulingGroup.HasField("podGroupName"):
            errors.invalid(field_path, "", "must specify one of: `podGroupName`")
        else:
            errors.name(field_path, name, names.subdomain(name))
    for index, gate in enumerate(spec.schedulingGates):
        field_path = f"{path}.schedulingGates[{index}]"
        errors.name(field_path, gate.name, names.qualified(gate.name))
        errors.unique(field_path, gate.name, gate_names)


def validate_gated(old: core.PodSpec, new: core.PodSpec, errors: FieldErrors) -> None:
    """Check that an update to a pod with scheduling gates only narrows its choice of nodes."""
    if any(new.nodeSelector.get(key) != value for key, value in old.nodeSelector.items()):
        detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
        selector_text = ",".join(
            f"{key}={value}" for key, value in sorted(new.nodeSelector.items())
        )
        errors.invalid("spec.nodeSelector", selector_text, detail)
    before, after = (
        pod_spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms
        for pod_spec in (old, new)
    )
    path = "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution"
    path += ".nodeSelectorTerms"
    if before and len(before) != len(after):
        detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed"
        errors.invalid(path, len(after), detail)
        return
    for index, (term, new_term) in enumerate(zip(before, after, strict=False)):
        if not _only_adds(term, new_term):
            errors.forbidden(
                f"{path}[{index}]", "only additions are allowed (no mutations or deletions)"
            )


def _only_adds(old: core.NodeSelectorTerm, new: core.NodeSelectorTerm) -> bool:
    """Return whether the new term only appends requirements to the old one."""
    if not old.matchExpressions and not old.matchFields:  # an empty term matches no node
        return not new.matchExpressions and not new.matchFields
    return all(
        list(after[: len(before)]) == list(before)
        for before, after in (
            (old.matchExpressions, new.matchExpressions),
            (old.matchFields, new.matchFields),
        )
    )


def merge_label_keys(pod: core.Pod) -> None:
    """Merge matchLabelKeys and mismatchLabelKeys into their selectors, using the pod's labels.

    As in Kubernetes, this happens when the pod is created.
    """
    affinity = pod.spec.affinity
    for pod_affinity in (affinity.podAffinity, affinity.podAntiAffinity):
        preferred_terms = pod_affinity.preferredDuringSchedulingIgnoredDuringExecution
        for term in (
            *(weighted.podAffinityTerm for weighted in preferred_terms),
            *pod_affinity.requiredDuringSchedulingIgnoredDuringExecution,
        ):
            _merge_keys(term, "In", term.matchLabelKeys, pod)
            _merge_keys(term, "NotIn", term.mismatchLabelKeys, pod)
    for constraint in pod.spec.topologySpreadConstraints:
        _merge_keys(constraint, "In", constraint.matchLabelKeys, pod)


def _merge_keys(
    term: core.PodAffinityTerm | core.TopologySpreadConstraint,
    operator: str,
    keys: Iterable[str],
    pod: core.Pod,
) -> None:
    if not term.HasField("labelSelector"):
        return
    for key in keys:
        value = pod.metadata.labels.get(key)
        if value is not None:
            term.labelSelector.matchExpressions.add(key=key, operator=operator, values=[value])


def _pod_affinity(
    item: core.PodAffinity | core.PodAntiAffinity, path: str, errors: FieldErrors
) -> None:
    for index, term in enumerate(item.requiredDuringSchedulingIgnoredDuringExecution):
        term_path = f"{path}.requiredDuringSchedulingIgnoredDuringExecution[{index}]"
        _pod_term(term, term_path, errors)
    for index, weighted in enumerate(item.preferredDuringSchedulingIgnoredDuringExecution):
        term_path = f"{path}.preferredDuringSchedulingIgnoredDuringExecution[{index}]"
        if not 1 <= weighted.weight <= WEIGHT_MAX:
            errors.invalid(
                f"{term_path}.weight", weighted.weight, f"must be in the range 1-{WEIGHT_MAX}"
            )
        _pod_term(weighted.podAffinityTerm, f"{term_path}.podAffinityTerm", errors)


def _pod_term(term: core.PodAffinityTerm, path: str, errors: FieldErrors) -> None:
    labels.validate_selector(term.labelSelector, f"{path}.labelSelector", errors)
    labels.validate_selector(term.namespaceSelector, f"{path}.namespaceSelector", errors)
    for name in term.namespaces:
        errors.rule(f"{path}.namespace", name, names.label(name))
    _label_keys(term, path, term.mismatchLabelKeys, errors)
    if not term.topologyKey:
        errors.required(f"{path}.topologyKey", "can not be empty")
    errors.rule(f"{path}.topologyKey", term.topologyKey, names.qualified(term.topologyKey))


def _label_keys(
    term: core.PodAffinityTerm | core.TopologySpreadConstraint,
    path: str,
    mismatch_keys: Iterable[str],
    errors: FieldErrors,
) -> None:
    """Validate the term's matchLabelKeys, and its mismatchLabelKeys (`mismatch_keys`)."""
    for field, keys in (
        ("matchLabelKeys", term.matchLabelKeys),
        ("mismatchLabelKeys", mismatch_keys),
    ):
        if keys and not term.HasField("labelSelector"):
            errors.forbidden(
                f"{path}.{field}", "must not be specified when labelSelector is not set"
            )
            continue
        for index, key in enumerate(keys):
            errors.rule(f"{path}.{field}[{index}]", key, names.qualified(key))
    match_key_indexes = {key: index for index, key in enumerate(term.matchLabelKeys)}
    seen = set(term.labelSelector.matchLabels)
    for expression in term.labelSelector.matchExpressions:
        key = expression.key
        if key in match_key_indexes and key in seen:
            detail = "exists in both matchLabelKeys and labelSelector"
            errors.invalid(f"{path}[{match_key_indexes[key]}]", key, detail)
        seen.add(key)
    for key in set(mismatch_keys) & set(match_key_indexes):
        detail = "exists in both matchLabelKeys and mismatchLabelKeys"
        errors.invalid(f"{path}.matchLabelKeys[{match_key_indexes[key]}]", key, detail)


def _topology_spread_constraints(
    constraints: Sequence[core.TopologySpreadConstraint], path: str, errors: FieldErrors
) -> None:
    for index, constraint in enumerate(constraints):
        item_path = f"{path}[{index}]"
        if constraint.maxSkew <= 0:
            errors.invalid(f"{item_path}.maxSkew", constraint.maxSkew, "must be greater than zero")
        if not constraint.topologyKey:
            errors.required(f"{item_path}.topologyKey", "can not be empty")
        errors.among(f"{item_path}.whenUnsatisfiable", constraint.whenUnsatisfiable, ACTIONS)
        pair = (constraint.topologyKey, constraint.whenUnsatisfiable)
        if pair in [
            (later.topologyKey, later.whenUnsatisfiable) for later in constraints[index + 1 :]
        ]:
            text = f"{{{pair[0]}, {pair[1]}}}"
            errors.duplicate(f"{item_path}.{{topologyKey, whenUnsatisfiable}}", text)
        if constraint.HasField("minDomains"):
            _min_domains(constraint, f"{item_path}.minDomains", errors)
        for field in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
            if constraint.HasField(field):
                errors.among(f"{item_path}.{field}", getattr(constraint, field), POLICIES)
        _label_keys(constraint, item_path, (), errors)
        labels.validate_selector(constraint.labelSelector, f"{item_path}.labelSelector", errors)


def _min_domains(constraint: core.TopologySpreadConstraint, path: str, errors: FieldErrors) -> None:
    """Validate a topology spread constraint's `minDomains`."""
    if constraint.minDomains <= 0:
        errors.invalid(path, constraint.minDomains, "must be greater than zero")
    if constraint.whenUnsatisfiable != "DoNotSchedule":
        chosen = constraint.whenUnsatisfiable
        detail = f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {chosen}"
        errors.invalid(path, constraint.minDomains, detail)


def _node_affinity(item: core.NodeAffinity, path: str, errors: FieldErrors) -> None:
    if item.HasField("requiredDuringSchedulingIgnoredDuringExecution"):
        required = item.requiredDuringSchedulingIgnoredDuringExecution
        node_selector(required, f"{path}.requiredDuringSchedulingIgnoredDuringExecution", errors)
    for index, preferred in enumerate(item.preferredDuringSchedulingIgnoredDuringExecution):
        term_path = f"{path}.preferredDuringSchedulingIgnoredDuringExecution[{index}]"
        if not 1 <= preferred.weight <= WEIGHT_MAX:
            errors.invalid(
                f"{term_path}.weight", preferred.weight, f"must be in the range 1-{WEIGHT_MAX}"
            )
        _node_selector_term(preferred.preference, f"{term_path}.preference", errors)


def node_selector(selector: core.NodeSelector, path: str, errors: FieldErrors) -> None:
    """Validate a node selector and its terms."""
    terms_path = f"{path}.nodeSelectorTerms"
    if not selector.nodeSelectorTerms:
        errors.required(terms_path, "must have at least one node selector term")
    for index, term in enumerate(selector.nodeSelectorTerms):
        _node_selector_term(term, f"{terms_path}[{index}]", errors)
        _label_values(term, f"{terms_path}[{index}].matchExpressions", errors)


def _node_selector_term(term: core.NodeSelectorTerm, path: str, errors: FieldErrors) -> None:
    for index, requirement in enumerate(term.matchExpressions):
        item_path = f"{path}.matchExpressions[{index}]"
        errors.rule(f"{item_path}.key", requirement.key, names.qualified(requirement.key))
        _operator_and_values(requirement, item_path, errors)
    for index, requirement in enumerate(term.matchFields):
        item_path = f"{path}.matchFields[{index}]"
        if requirement.key != NAME_FIELD:
            errors.invalid(f"{item_path}.key", requirement.key, "not a valid field selector key")
        if requirement.operator not in ("In", "NotIn"):
            errors.one_of(f"{item_path}.operator", requirement.operator, ("In", "NotIn"))
        elif len(requirement.values) != 1:
            errors.required(
                f"{item_path}.values",
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector",
            )


def _label_values(term: core.NodeSelectorTerm, path: str, errors: FieldErrors) -> None:
    """Reject values that no label can have, since they would match no node."""
    for index, requirement in enumerate(term.matchExpressions):
        for number, value in enumerate(requirement.values):
            value_path = f"{path}[{index}].values[{number}]"
            errors.rule(value_path, value, names.label_value(value))


def _operator_and_values(
    requirement: core.NodeSelectorRequirement, path: str, errors: FieldErrors
) -> None:
    operator, values = requirement.operator, requirement.values
    if operator not in _OPERATORS:
        detail = "not a valid selector operator: it must be one of " + ", ".join(_OPERATORS)
        errors.invalid(f"{path}.operator", operator, detail)
    elif operator in ("In", "NotIn"):
        if not values:
            detail = "must be specified when `operator` is 'In' or 'NotIn'"
            errors.required(f"{path}.values", detail)
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            errors.forbidden(f"{path}.values", detail)
    elif len(values) != 1:
        detail = "must be specified single value when `operator` is 'Lt' or 'Gt'"
        errors.required(f"{path}.values", detail)
    elif not values[0].removeprefix("-").isdecimal():
        errors.invalid(f"{path}.values[0]", values[0], "must be an integer")


def _tolerations(tolerations: Iterable[core.Toleration], path: str, errors: FieldErrors) -> None:
    for index, item in enumerate(tolerations):
        item_path = f"{path}[{index}]"
        if item.key:
            errors.rule(f"{item_path}.key", item.key, names.qualified(item.key))
        elif item.operator != "Exists":
            detail = (
                "operator must be Exists when `key` is empty, which means "
                '"match all values and all keys"'
            )
            errors.invalid(f"{item_path}.operator", item.operator, detail)
        if item.HasField("tolerationSeconds") and item.effect != taints.NO_EXECUTE:
            detail = "effect must be 'NoExecute' when `tolerationSeconds` is set"
            errors.invalid(f"{item_path}.effect", item.effect, detail)
        if item.operator == "Exists":
            if item.value:
                detail = "value must be empty when `operator` is 'Exists'"
                errors.invalid(f"{item_path}.operator", item.value, detail)
        elif item.operator in ("", "Equal"):
            errors.rule(f"{item_path}.value", item.value, names.label_value(item.value))
        else:
            errors.unsupported(f"{item_path}.operator", item.operator, ("Equal", "Exists"))
        if item.effect and item.effect not in taints.EFFECTS:
            errors.unsupported(f"{item_path}.effect", item.effect, taints.EFFECTS)
