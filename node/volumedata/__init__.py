"""The agent's work on the data of persistent volumes, which the leader requests as VolumeTasks."""
