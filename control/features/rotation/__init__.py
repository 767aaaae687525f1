"""The rotation of the CA and of the token signing key, and warnings before credentials expire.

`phases` decides what each step writes, `dependents` finds the objects that still need an old key,
and `driver` performs the steps on the leader. The core obeys the rows that they write: see
`control/access/trust.py` and `control/access/service_accounts.py`.

Every control node and API worker applies those rows to its `CertificateAuthority` in place, and
reissues its own certificates at their next use. The driver calls each control node to deliver the
new key and have the state saved, and asks the agents over their sessions to renew (`node.renewal`).
`control.access.node_certificates` decides whether a node with an expired certificate is still the
same member.
"""
