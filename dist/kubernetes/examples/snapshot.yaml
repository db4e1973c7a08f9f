# A snapshot of the claim "data", and a claim restored from it.
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: gofs}
driver: gofs.csi
deletionPolicy: Delete
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: monday}
spec:
  volumeSnapshotClassName: gofs
  source: {persistentVolumeClaimName: data}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restored}
spec:
  storageClassName: gofs
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
  # A clone without a snapshot: {kind: PersistentVolumeClaim, name: data}
  dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: monday}
