"""The health of objects: one rule for each kind.

A rule takes a `DiagnosisContext`, which shows only what the caller may read, and returns a
`Diagnosis`. `rules` is the registry, and `table` fills it. `why`, `readiness`, `overview` and
`holdfast check` only read the result. Nothing here places pods, reads a clock or writes.
"""
