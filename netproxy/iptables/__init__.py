"""The iptables backend, which builds rules as values and applies the difference in one transaction.

`chains` builds the desired rules, `text` formats and parses them as iptables-save does,
`rules` compares them, and `backend` applies the result. Only `kernel` runs commands.
"""
