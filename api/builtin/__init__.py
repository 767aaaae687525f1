"""The declarations of the core's kinds, one module for each family of kinds.

`holdfast.api.kinds` imports every module of this package on its first lookup, so a new module needs
no registration. Each module defines:

- `KINDS`, a tuple of `holdfast.api.kinds.declaration.BuiltinKind`.
- Optionally `ORDER`, the family's position in discovery documents. Lower numbers come first.
  Modules without it follow, sorted by name, and then come the features' kinds.

Every CLI command that names a kind loads these modules. At their top level they must therefore not
import generated messages or other kinds' validation, and must not look up a kind. Import such code
inside the functions that a declaration refers to.

Pure package: no I/O, clock or randomness.
"""
