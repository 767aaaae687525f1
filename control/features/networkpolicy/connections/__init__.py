"""Explains the connections that NetworkPolicies allow and deny.

`explanation` answers `holdfast why connection`. It uses `targets` to turn the user's words into
pods and addresses, and `proposals` to write the policies that would allow a denied connection.

The meaning of a policy is not defined here, but in `api.features.networkpolicy.connectivity`.
"""
