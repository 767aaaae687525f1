"""Nobody's requests keep those of others waiting: each user has a queue, and the queues take turns.

`queues` decides who goes on, `costs` what a request counts, `flows` where FlowSchemas send it,
`turns` waits. Both doors take a turn before they work for a caller, so the limits hold for all that
one asks for, whichever way.
"""
