connections: 100
storageClass: standard
# A VolumeSnapshot or claim from which the volume gets its data.
dataSource: {}
