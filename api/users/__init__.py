"""Users and their roles, as `holdfast user` and the dashboard both manage them.

A user is a service account with role bindings. `bindings` reads and edits those, `confinement`
decides what keeps a user inside a namespace, and `operations` makes the calls. Prompts, forms and
kubeconfigs do not belong here.
"""

HOME = "kube-system"
"""The accounts' namespace. Whoever may edit it can act as them."""
LABEL = "holdfast.dev/user"
SERVICE = "holdfast.api.rpc.v1.UserAccess"
