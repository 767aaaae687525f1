"""The dashboard's forms for the tasks of `holdfast deploy` and `holdfast app`."""
