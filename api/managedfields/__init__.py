"""The data structures behind `metadata.managedFields`, which records who owns each field.

`owners` reads and writes the entries, and `fieldsets` their sets of fields. `shapes` says which
parts of a type are atomic and which are merged, and `comparison` finds the fields that a write
changed. `derived` computes the field sets that the server does not store; the CLI also uses it, to
print them. `pods` does that faster for stored pods. Server-side apply is part of the control plane.

Pure package: no I/O, clock or randomness.
"""
