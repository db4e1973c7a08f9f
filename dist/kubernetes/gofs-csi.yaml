# Made from the chart by: go -C csi test ./cmd/gofs-csi -run Manifests -update
# docs/manual/kubernetes.md says which three words to replace.
---
# For the controller's sidecars. The driver itself does not talk to Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gofs-csi-controller
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gofs-csi-controller
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [list, watch, create, update, patch]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses, csinodes, volumeattributesclasses]
    verbs: [get, list, watch]
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotclasses], verbs: [get, list, watch]}
  - apiGroups: [snapshot.storage.k8s.io]
    resources: [volumesnapshots, volumesnapshotcontents, volumesnapshotcontents/status]
    verbs: [get, list, watch, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: gofs-csi-controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: gofs-csi-controller
subjects:
  - kind: ServiceAccount
    name: gofs-csi-controller
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gofs-csi-controller
  namespace: kube-system
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: gofs-csi-controller
  namespace: kube-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: gofs-csi-controller
subjects:
  - kind: ServiceAccount
    name: gofs-csi-controller
    namespace: kube-system
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gofs-csi-controller
  namespace: kube-system
spec:
  replicas: 2
  selector:
    matchLabels:
      app: gofs-csi-controller
  template:
    metadata:
      labels:
        app: gofs-csi-controller
    spec:
      serviceAccountName: gofs-csi-controller
      priorityClassName: system-cluster-critical
      securityContext: {runAsUser: 0}
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: []
      imagePullSecrets: []
      containers:
        - name: gofs
          image: GOFS_IMAGE
          resources: {"requests":{"cpu":"10m","memory":"32Mi"}}
          args:
            - controller
            - --socket=/csi/csi.sock
            - --name=gofs.csi
            - --mounter=/mounter/mounter.sock
            - --topology=false
            - --servers=POOL_SERVERS
            - --token-file=/login/token
          livenessProbe: {httpGet: {path: /healthz, port: 9808}, timeoutSeconds: 5, failureThreshold: 6}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: mounter, mountPath: /mounter, readOnly: true}
            - {name: hosts, mountPath: /etc/hosts, readOnly: true}
            - {name: csi, mountPath: /csi}
            - {name: login, mountPath: /login, readOnly: true}
        - name: provisioner
          image: SIG_STORAGE/csi-provisioner:v6.4.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=20m
            - --extra-create-metadata
          volumeMounts: [{name: csi, mountPath: /csi}]
        - name: resizer
          image: SIG_STORAGE/csi-resizer:v2.3.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=20m
            - --handle-volume-inuse-error=false
          volumeMounts: [{name: csi, mountPath: /csi}]
        - name: snapshotter
          image: SIG_STORAGE/csi-snapshotter:v8.7.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=20m
          volumeMounts: [{name: csi, mountPath: /csi}]
      volumes:
        # The servers' names may be known only there.
        - {name: hosts, hostPath: {path: /etc/hosts, type: File}}
        - name: mounter
          hostPath:
            path: /var/lib/kubelet/plugins/gofs.csi/mounter
            type: DirectoryOrCreate
        - name: login
          secret:
            secretName: gofs-login
        - {name: csi, emptyDir: {}}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: gofs.csi
spec:
  attachRequired: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: gofs
provisioner: gofs.csi
allowVolumeExpansion: true
parameters: {"volumetype":"replicate:3"}
---
# Mounts outlive this pod, except on a node without systemd. For the sake of those, it has no probe and updates do not
# replace it.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gofs-csi-mounter
  namespace: kube-system
spec:
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels:
      app: gofs-csi-mounter
  template:
    metadata:
      labels:
        app: gofs-csi-mounter
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      hostNetwork: true
      # Mounts run as processes of the node, in the mount namespace of its init.
      hostPID: true
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{"operator":"Exists"}]
      imagePullSecrets: []
      containers:
        - name: gofs
          image: GOFS_IMAGE
          resources: {"requests":{"cpu":"100m","memory":"256Mi"}}
          args:
            - mounter
            - --socket=/mounter/mounter.sock
            - --dir=/var/lib/kubelet/plugins/gofs.csi/mounter
            - --client=k8s-$(NODE)
            - --servers=POOL_SERVERS
            - --token-file=/login/token
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: mounter, mountPath: /mounter}
            - {name: login, mountPath: /login, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - name: mounter
              mountPath: /var/lib/kubelet/plugins/gofs.csi/mounter
      volumes:
        - name: mounter
          hostPath:
            path: /var/lib/kubelet/plugins/gofs.csi/mounter
            type: DirectoryOrCreate
        - name: login
          secret:
            secretName: gofs-login
        - {name: tmp, emptyDir: {}}
---
# These pods may be replaced at any time: no mount runs in them.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gofs-csi-node
  namespace: kube-system
spec:
  selector:
    matchLabels:
      app: gofs-csi-node
  template:
    metadata:
      labels:
        app: gofs-csi-node
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      securityContext: {runAsUser: 0}
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{"operator":"Exists"}]
      imagePullSecrets: []
      containers:
        - name: gofs
          image: GOFS_IMAGE
          resources: {"requests":{"cpu":"10m","memory":"32Mi"}}
          args:
            - node
            - --socket=/registration/gofs.csi.sock
            - --name=gofs.csi
            - --mounter=/mounter/mounter.sock
            - --topology=false
            - --node=$(NODE)
            - --zone=$(ZONE)
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
          livenessProbe: {httpGet: {path: /healthz, port: 9808}, timeoutSeconds: 5, failureThreshold: 6}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: mounter, mountPath: /mounter, readOnly: true}
            - {name: utab, mountPath: /run/mount}
            - {name: registration, mountPath: /registration}
            - name: kubelet
              mountPath: /var/lib/kubelet
              mountPropagation: Bidirectional
      volumes:
        # Here systemd learns which mounts are network filesystems.
        - {name: utab, hostPath: {path: /run/mount, type: DirectoryOrCreate}}
        - name: mounter
          hostPath:
            path: /var/lib/kubelet/plugins/gofs.csi/mounter
            type: DirectoryOrCreate
        - name: kubelet
          hostPath:
            path: /var/lib/kubelet
            type: Directory
        - name: registration
          hostPath:
            path: /var/lib/kubelet/plugins_registry
            type: Directory
