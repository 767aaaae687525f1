"""The Kubernetes REST gateway: kubectl and every other client of Kubernetes' API, unmodified.

`server` is HTTP and nothing else; it hands each request to `Gateway.handle`, which finds
out what is meant, has `control/verbs` do it, and writes the answer in the form that was asked for.
What to say and how stands in pure modules: `paths`, `media`, `bodies`, `documents`, `tables`,
`options`, `statuses`. `about` answers what clients ask first, `streams` joins them to pods, `views`
shows what is stored otherwise or not at all. No rule about objects stands here.
"""
