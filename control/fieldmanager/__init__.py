"""The field manager: server-side apply, and the tracking of field ownership on every write.

`updater` computes the object and its owners after an update or an apply. It uses `merge` to merge
and remove fields. `apply` adds the migration of objects that were written without field tracking or
with client-side apply. The data structures are in `api.managedfields`.

tests/kubernetes/test_ownership.py compares the results with Kubernetes' own code.

Pure package: no I/O, clock or randomness.
"""
