"""The declarations of the core's kinds, one module for each family of kinds.

`holdfast.api.kinds` imports every module of this package on its first lookup, so a new module needs
no registration. Each module defines:

- `KINDS`, a tuple of `holdfast.api.kinds.declaration.BuiltinKind`.
- Optionally `ORDER`, the family's position in discovery documents. Lower numbers come first.
  Modules without it follow, sorted by name, and then come the features' kinds.

In a declaration, the positional arguments are group, version, kind, plural, protobuf module and
short names. `built=True` means that Holdfast implements the kind; without it, the kind is known by
name only. `read_role` and `write_role` name the least privileged default ClusterRole with that
access. A `FieldSupport` lists the implemented fields and values of partly supported types. See
`api.kinds.declaration` for the rest.

Every CLI command that names a kind loads these modules. At their top level they must therefore not
import generated messages or other kinds' validation, and must not look up a kind. Import such code
inside the functions that a declaration refers to. The package `rules` does that by itself.

Pure package: no I/O, clock or randomness.
"""
