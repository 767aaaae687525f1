"""The `holdfast` command: a kubectl-like client over gRPC, and a launcher for local clusters.

This package imports none of Holdfast's other programs: the commands `holdfast control`, `node` and
`netproxy` start those programs with exec. To keep start-up fast, a command loads a module only when
it needs it (see `deferred_imports`).
"""
