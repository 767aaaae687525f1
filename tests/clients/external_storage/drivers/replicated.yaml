# The class that a pool comes with. Nearly all tests claim ReadWriteOnce, so they get block images.
StorageClass: {FromExistingClassName: replicated}
SnapshotClass: {FromExistingClassName: replicated}
DriverInfo:
  Name: replicated
  SupportedSizeRange: {Min: 512Mi}
  MaxFileSize: 104857600
  SupportedFsType: {ext4: {}, xfs: {}}
  SupportedMountOption: {noatime: {}}
  Capabilities:
    persistence: true
    block: true
    fsGroup: true
    exec: true
    multipods: true
    multiplePVsSameID: true
    RWX: true
    readWriteOncePod: true
    controllerExpansion: true
    nodeExpansion: true
    onlineExpansion: true
    offlineExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
  StressTestOptions: {NumPods: 4, NumRestarts: 3}
  VolumeSnapshotStressTestOptions: {NumPods: 3, NumSnapshots: 3}
