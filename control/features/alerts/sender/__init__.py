"""The short-lived child process that delivers one notification or heartbeat.

The control process imports only `protocol`, so Apprise costs it no memory and cannot block it.
"""
