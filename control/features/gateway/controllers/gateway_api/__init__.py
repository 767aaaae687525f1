"""Translates Gateway API objects into items of the routing table, and writes their statuses.

`controller` is the entry point. The objects are custom resources, so they are read as JSON trees.
Their CRDs may be a user's own, of another version or channel. Defaults are therefore applied here
too, and a field that this package does not know is reported in a status and fails closed.
"""
