# These three must be given.
servers: []   # two or three hosts of the pool
image: ""     # built from dist/kubernetes/Containerfile
sidecars:
  repository: ""   # where the images of Kubernetes' SIG Storage are, or your mirror of them: REGISTRY/sig-storage
  provisioner: v6.3.0
  resizer: v2.2.1
  snapshotter: v8.6.0
  registrar: v2.17.0
  livenessprobe: v2.19.0

# The Secret whose entry "token" is from "gofs login create".
secret: gofs-login
imagePullSecrets: []

# A second pool needs a second release with another name here.
driverName: gofs.csi
# Machines are CLUSTER-NODE in "gofs client list". Clusters that share a pool need different names.
clusterName: k8s
# microk8s has /var/snap/microk8s/common/var/lib/kubelet.
kubeletDir: /var/lib/kubelet

# Needs the cluster's snapshot CRDs and snapshot-controller.
snapshots: true
# Makes bricks in the zones that a StorageClass allows. Needs Kubernetes 1.35, whose pods know their node's zone.
topology: false

storageClass:
  name: gofs   # "": none is made
  parameters:
    volumetype: replicate:3

controller:
  replicas: 2
  tolerations: []
  resources: {requests: {cpu: 10m, memory: 32Mi}}
node:
  tolerations: [{operator: Exists}]
  resources: {requests: {cpu: 10m, memory: 32Mi}}
mounter:
  # All mounts of a machine run in this container. At a limit of memory they would all end.
  resources: {requests: {cpu: 100m, memory: 256Mi}}
