{{- if .Values.pool }}
{{- $servers := include "servers" . | splitList "," }}
{{- $nodes := list }}
{{- range $servers }}{{ $nodes = append $nodes (get $.Values.server.nodes . | default . | lower) }}{{ end }}
{{- if ne (len (uniq $nodes)) (len $nodes) }}{{ fail "two servers of pool are on one node; check server.nodes" }}{{ end }}
{{- $secret := print .Release.Name "-pool" }}
{{- /* Taking a pod away stops its bricks. */}}
{{- with (lookup "v1" "Secret" .Release.Namespace $secret).data }}
  {{- $members := get . "servers" | b64dec | atoi }}
  {{- $before := include "serversOf" (b64dec .file) | splitList "," }}
  {{- $gone := list }}
  {{- range $before }}{{ if not (has . $servers) }}{{ $gone = append $gone . }}{{ end }}{{ end }}
  {{- if and $gone (lt (sub (len $before) (len $gone)) $members) }}
    {{- fail (printf "the file lacks %s, but the pool has %d servers; first drain the devices, and run 'gofs peer detach'" (join ", " $gone) $members) }}
  {{- end }}
{{- end }}
# The servers add invitations, and the outcome of gofs apply.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  namespace: {{ .Release.Namespace }}
data:
  file: {{ b64enc .Values.pool }}
  names: {{ join "," $servers | b64enc }}
  nodes: {{ join "," $nodes | b64enc }}
  revision: {{ print .Release.Revision "-" (sha256sum .Values.pool) | b64enc }}
---
# The servers add the driver's token.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Values.secret }}
  namespace: {{ .Release.Namespace }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}-server
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}-server
  namespace: {{ .Release.Namespace }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $secret }}, {{ .Values.secret }}], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}-server
  namespace: {{ .Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .Release.Name }}-server
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name }}-server
    namespace: {{ .Release.Namespace }}
---
# Bricks end with their pod. So there is no liveness probe, a new file does not replace the pods, and an update replaces
# the next one only when the last has been healed.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-server
  namespace: {{ .Release.Namespace }}
spec:
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}
  selector:
    matchLabels:
      app: {{ .Release.Name }}-server
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}-server
    spec:
      serviceAccountName: {{ .Release.Name }}-server
      priorityClassName: system-node-critical
      hostNetwork: true
      terminationGracePeriodSeconds: 120
      tolerations: [{operator: Exists}]
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              {{- range $nodes }}
              - matchFields: [{key: metadata.name, operator: In, values: [{{ quote . }}]}]
              {{- end }}
      containers:
        - name: gofs
          image: {{ required "image is missing" .Values.image }}
          resources: {{ toJson .Values.server.resources }}
          args:
            - server
            - --node=$(NODE)
            - --pool-secret={{ $secret }}
            - --login-secret={{ .Values.secret }}
            - --login={{ .Values.clusterName }}
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: GOFS_SOCK, value: /host/run/gofs-server/gofsd.socket}
          {{- with .Values.server.secret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          readinessProbe: {httpGet: {host: 127.0.0.1, port: 24013}, periodSeconds: 3, timeoutSeconds: 5, failureThreshold: 10}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: host, mountPath: /host, mountPropagation: HostToContainer}
      volumes:
        - {name: host, hostPath: {path: /, type: Directory}}
---
# Makes helm wait for gofs apply, and fail with its output.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-apply
  namespace: {{ .Release.Namespace }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    spec:
      serviceAccountName: {{ .Release.Name }}-server
      restartPolicy: Never
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: {{ toJson .Values.controller.tolerations }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: gofs
          image: {{ .Values.image }}
          args: [applied, --pool-secret={{ $secret }}]
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}
