"""Flow control (API Priority and Fairness), which keeps one user's requests from starving others.

`fairqueue` decides which request runs next, `costs` estimates a request's seats, `flowschemas`
classifies requests, and `controller` makes them wait. The gRPC and REST servers share one
controller, so the limits cover both protocols together.

Queues are used instead of rate limits, which would be too low for an idle control node and too high
for a busy one.
"""
