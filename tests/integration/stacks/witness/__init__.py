"""A Django application that the day-two test adds to Wagtail, to see what each process runs."""
