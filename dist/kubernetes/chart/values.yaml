# Required: pool or servers, image and sidecars.repository.
pool: ""      # to run the servers in the cluster, the file of "gofs apply": --set-file pool=pool.yaml
servers: []   # for a pool outside the cluster, two or three of its hosts
image: ""     # the release's image gofs-csi, in your registry
sidecars:
  repository: ""   # registry of the Kubernetes SIG Storage images, or your mirror: REGISTRY/sig-storage
  provisioner: v6.4.1
  resizer: v2.3.1
  snapshotter: v8.7.1

# Name of the Secret whose "token" key holds a token from "gofs login create". With pool, the chart creates it.
secret: gofs-login
imagePullSecrets: []

# To use a second pool, install a second release with a different driverName.
driverName: gofs.csi
# Nodes appear as CLUSTER-NODE in "gofs client list". Clusters that share a pool need different names.
clusterName: k8s
# On microk8s, use /var/snap/microk8s/common/var/lib/kubelet.
kubeletDir: /var/lib/kubelet

# Needs the cluster's snapshot CRDs and snapshot-controller.
snapshots: true
# Create bricks in the zones that a StorageClass allows. Needs Kubernetes 1.35, which exposes a node's zone to pods.
topology: false

storageClass:
  name: gofs   # set to "" to create no StorageClass
  parameters:
    volumetype: replicate:3

server:
  # The node of each server in pool that has another name in Kubernetes, such as {10.0.0.1: worker1}.
  nodes: {}
  # Name of a Secret with the environment variables that pool refers to.
  secret: ""
  # Do not set a memory limit: the node's bricks run in this container, and would all be killed.
  resources: {requests: {cpu: 100m, memory: 256Mi}}
controller:
  replicas: 2
  tolerations: []
  resources: {requests: {cpu: 10m, memory: 32Mi}}
node:
  tolerations: [{operator: Exists}]
  resources: {requests: {cpu: 10m, memory: 32Mi}}
mounter:
  # Do not set a memory limit if a node lacks systemd: its mounts run in this container, and would all be killed.
  resources: {requests: {cpu: 100m, memory: 256Mi}}
