"""Makes ConfigMaps and Secrets part of a workload's revision, by keeping immutable copies of them.

`api.objects.configuration` explains the terms. `copies` builds and finds the copies, `bindings`
decides which of them a workload uses, `pins` decides which of them a rollback returns to, and
`controller` decides when to write.

The controller lists the copies in an annotation, and changes no workload's spec. The workload
controllers roll out `effective_workload(stored)`, whose template names the copies. A revision's
pods read its pinned copies once a later release has changed the originals.
"""
