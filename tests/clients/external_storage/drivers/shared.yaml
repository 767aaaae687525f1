# A class that gives every claim the kind of volume that ReadWriteMany claims get.
StorageClass: {FromExistingClassName: shared}
SnapshotClass: {FromExistingClassName: replicated}
DriverInfo:
  Name: shared
  SupportedSizeRange: {Min: 512Mi}
  MaxFileSize: 104857600
  SupportedMountOption: {noatime: {}}
  Capabilities:
    persistence: true
    fsGroup: true
    exec: true
    multipods: true
    multiplePVsSameID: true
    RWX: true
    capReadOnlyMany: true
    readWriteOncePod: true
    controllerExpansion: true
    onlineExpansion: true
    offlineExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
  StressTestOptions: {NumPods: 4, NumRestarts: 3}
  VolumeSnapshotStressTestOptions: {NumPods: 3, NumSnapshots: 3}
