"""Explains the built-in gateway, for `holdfast why` and `holdfast plan`.

`urls` follows one request through the leader's routing table. `ingresses` and `gateway_api`
diagnose objects. `changes` compares the routes before and after a planned change. Nothing here
decides how a request is routed: the controllers' translation and
`api.features.gateway.routing.matching` do that.
"""
