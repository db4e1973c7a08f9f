{{- $sidecars := required "sidecars.repository is missing" .Values.sidecars.repository -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-controller
  namespace: {{ .Release.Namespace }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels:
      app: {{ .Release.Name }}-controller
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}-controller
    spec:
      serviceAccountName: {{ .Release.Name }}-controller
      priorityClassName: system-cluster-critical
      securityContext: {runAsUser: 0}
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: {{ toJson .Values.controller.tolerations }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: gofs
          image: {{ required "image is missing" .Values.image }}
          resources: {{ toJson .Values.controller.resources }}
          args:
            - controller
            - --socket=/csi/csi.sock
            - --name={{ .Values.driverName }}
            - --mounter=/mounter/mounter.sock
            - --topology={{ .Values.topology }}
            - --servers={{ template "servers" . }}
            - --token-file=/login/token
          livenessProbe: {httpGet: {path: /healthz, port: 9808}, timeoutSeconds: 5, failureThreshold: 6}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: mounter, mountPath: /mounter, readOnly: true}
            - {name: hosts, mountPath: /etc/hosts, readOnly: true}
            - {name: csi, mountPath: /csi}
            - {name: login, mountPath: /login, readOnly: true}
        - name: provisioner
          image: {{ $sidecars }}/csi-provisioner:{{ .Values.sidecars.provisioner }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=20m
            - --extra-create-metadata
          volumeMounts: [{name: csi, mountPath: /csi}]
        - name: resizer
          image: {{ $sidecars }}/csi-resizer:{{ .Values.sidecars.resizer }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=20m
            - --handle-volume-inuse-error=false
          volumeMounts: [{name: csi, mountPath: /csi}]
        {{- if .Values.snapshots }}
        - name: snapshotter
          image: {{ $sidecars }}/csi-snapshotter:{{ .Values.sidecars.snapshotter }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=20m
          volumeMounts: [{name: csi, mountPath: /csi}]
        {{- end }}
      volumes:
        # The servers' names may be known only there.
        - {name: hosts, hostPath: {path: /etc/hosts, type: File}}
        - name: mounter
          hostPath:
            path: {{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}/mounter
            type: DirectoryOrCreate
        - name: login
          secret:
            secretName: {{ .Values.secret }}
            {{- if .Values.pool }}
            items: [{key: token, path: token}] # the pod waits for it
            {{- end }}
        - {name: csi, emptyDir: {}}
