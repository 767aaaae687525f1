"""Automatic certificates for Ingresses and Gateways, stored as Secrets. It runs on the leader.

- `requesters` reads what an object asks for, and `issuers` what the administrator has configured.
- `hosts` decides which names a namespace may get a certificate for.
- `secrets` reads and builds the Secrets, and `orders` holds a namespace's ACME back-off.
- `renewal_poller` asks issuers when to renew, and `renewal_info` turns that into a schedule.
- `status` combines these to decide whether a certificate is due. `why` uses it too.
- `loop` starts the orders that are due, `fulfillment` performs one, and `acme_client` talks to the
  issuer.
- `http01` and `dns01` answer the challenges, and `federated` has other clusters answer them too.

Serving a certificate does not belong here: the gateway's controllers read the Secrets.

`dns01` lists each TXT record in a ConfigMap before a child process adds it, so that any leader can
delete it. Other clusters check a challenge against their own objects, and keep it only in their
routing table.
"""
