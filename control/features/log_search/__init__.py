"""Search the logs on all nodes at once.

`handler` authorizes a request and turns it into a query for the nodes. `feeds` reads one node's
answer, and `merge` orders the lines of all nodes by time. Nodes do the searching.
"""
