"""`holdfast compose`: run a project on the cluster with Compose's commands and output.

Flags belong in `subcommands`.
"""
