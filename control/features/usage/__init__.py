"""The last day's usage, for `holdfast top --since`, `holdfast top --advice` and the dashboard.

Node agents keep the measurements of their pods. A control node keeps only what they cannot know.

- `ledger` remembers which deleted pods ran where, and `request_history` what the gateways counted.
- `queries` selects pods, asks their nodes through `node_queries`, and adds up the answers.
- `advice` turns observed usage into suggested requests.
"""
