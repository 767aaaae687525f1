connections: 100
# A VolumeSnapshot or claim from which the volume gets its data.
dataSource: {}
