# Claims of this class are directories of one volume: gofs volume create shared size 1T
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: gofs-directories}
provisioner: gofs.csi
allowVolumeExpansion: true
parameters: {volume: shared, onDelete: archive}
