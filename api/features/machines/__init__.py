"""The kinds Machine and MaintenanceWindow, and the reports of the programs on a machine."""
