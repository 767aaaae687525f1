"""Run a long-lived process: its flags, logs, tasks, retries, memory and child processes."""
