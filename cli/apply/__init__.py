"""Applying a set of manifests: the writes, waiting, taking the change back, and pruning.

`runner.run_apply` is the entry point for commands. Flags belong in `cli.commands`, and the
definition of "ready" belongs to the control node.
"""
