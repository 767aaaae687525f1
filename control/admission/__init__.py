"""The logic of admission control: policies, webhook messages, limits and quotas.

- `request` describes a write as admission sees it, and `matching` selects the policies and webhooks
  that apply.
- `expressions` compiles CEL. `policies` evaluates validating policies, and `mutations` applies
  mutating ones.
- `reviews` and `conversions` encode and decode the messages of admission and conversion webhooks.
- `limit_ranger` enforces LimitRanges, and `quota_usage` computes what an object uses of a quota.

This package makes no calls and reads no objects. `control/registry/admission` runs it as part of a
write.

Pure package: no I/O, clock or randomness.
"""
