"""Holdfast, a container orchestrator.

Each subpackage is a folder at the root of the repository and is linked here. The public Python API
is `holdfast.api.client`, `kubeconfig`, `codec`, `kinds`, `errors` and the generated messages.
"""

from holdfast import _process
from holdfast._compat import import_hook

# A program's entry point imports gRPC before its first statement, so this is the last chance.
if import_hook.IS_OWN_PROGRAM:
    _process.configure_grpc()

import_hook.install()
