"""Brings back the objects of a new cluster after they have been deleted.

`keeper` creates those again that no cluster can do without. The shipped CRDs and the classes
"standard" may be deleted on purpose, so `health` reports them only when something needs them, and
`service` creates them on request. `losses` records the CRDs that took users' objects with them.
"""
