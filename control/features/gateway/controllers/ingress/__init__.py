"""The Ingress controller: translates the Ingresses of the gateway's classes into routing items.

Each Ingress has items of its own, so a change costs the same however many others there are.
`translation` also answers questions without a running controller. Annotations and the
ownership of hosts are in `api.features.gateway.ingress`, because admission needs them too.
"""
