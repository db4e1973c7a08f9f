# A volume that exists. The handle is VOLUME or VOLUME/DIRECTORY: what a former PersistentVolume had in glusterfs.path.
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
