"""Parse and validate single values of the API, such as names, quantities, times and schedules."""
