"""Defaults of admission policies, their bindings and webhook configurations.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.messages import set_defaults
from holdfast.api.objects import webhook_client_config

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api

    Policy = api.ValidatingAdmissionPolicy | api.MutatingAdmissionPolicy
    Binding = api.ValidatingAdmissionPolicyBinding | api.MutatingAdmissionPolicyBinding
    Configuration = api.ValidatingWebhookConfiguration | api.MutatingWebhookConfiguration
    Selecting = api.MatchResources | api.ValidatingWebhook | api.MutatingWebhook

WEBHOOK_TIMEOUT_S = 10


def _default_matching(config: Selecting) -> None:
    """Default the matchPolicy and the label selectors of a webhook or of matchResources."""
    set_defaults(config, matchPolicy="Equivalent")
    config.namespaceSelector.SetInParent()
    config.objectSelector.SetInParent()


def _default_rules(rules: Iterable[api.RuleWithOperations]) -> None:
    for rule in rules:
        set_defaults(rule.rule, scope="*")


def _default_resources(resources: api.MatchResources) -> None:
    _default_matching(resources)
    for rules in (resources.resourceRules, resources.excludeResourceRules):
        _default_rules([rule.ruleWithOperations for rule in rules])


def default_policy(policy: Policy) -> None:
    """Default a policy's failurePolicy to Fail, and apply the defaults of its matchConstraints."""
    set_defaults(policy.spec, failurePolicy="Fail")
    if policy.spec.HasField("matchConstraints"):
        _default_resources(policy.spec.matchConstraints)


def default_binding(binding: Binding) -> None:
    """Default a binding's matchResources."""
    if binding.spec.HasField("matchResources"):
        _default_resources(binding.spec.matchResources)


def default_webhooks(configuration: Configuration) -> None:
    """Default each webhook: failurePolicy Fail, matchPolicy Equivalent and a 10 s timeout."""
    for webhook in configuration.Webhooks:
        _default_matching(webhook)
        _default_rules(webhook.rules)
        webhook_client_config.default(webhook.clientConfig)
        set_defaults(webhook, failurePolicy="Fail", timeoutSeconds=WEBHOOK_TIMEOUT_S)


def default_mutating_webhooks(configuration: api.MutatingWebhookConfiguration) -> None:
    """Default each mutating webhook like any other, and with reinvocationPolicy Never."""
    default_webhooks(configuration)
    for webhook in configuration.Webhooks:
        set_defaults(webhook, reinvocationPolicy="Never")
