# An existing volume. The handle is VOLUME or VOLUME/DIRECTORY, like glusterfs.path in an old PersistentVolume.
apiVersion: v1
kind: PersistentVolume
metadata: {name: archive}
spec:
  accessModes: [ReadWriteMany]
  capacity: {storage: 1Ti}
  persistentVolumeReclaimPolicy: Retain
  csi: {driver: gofs.csi, volumeHandle: archive}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: archive}
spec:
  storageClassName: ""
  volumeName: archive
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 1Ti}}
