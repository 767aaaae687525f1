"""The `holdfast` command: a kubectl-like client over gRPC, and a launcher for local clusters.

This package imports none of Holdfast's other programs: the commands `holdfast control`, `node` and
`netproxy` start those programs with exec. To keep start-up fast, a command loads a module only when
it needs it: commands are listed in tables, and a function imports what only it uses.
"""

import gc

# At the default threshold, collections during imports take a tenth of a short command's time, and
# free nothing. Half of the imports precede `main`, and only the command imports this package.
gc.set_threshold(100_000)
