"""The rotation of the CA and of the token signing key, and warnings before credentials expire.

`phases` decides what each step writes, `dependents` finds the objects that still need an old key,
and `driver` performs the steps on the leader. The core obeys the rows that they write: see
`control/access/trust.py` and `control/access/service_accounts.py`.
"""
