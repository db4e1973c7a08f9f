# Mounts outlive this pod, except on a node without systemd. For the sake of those, it has no probe and updates do not
# replace it.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-mounter
  namespace: {{ .Release.Namespace }}
spec:
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels:
      app: {{ .Release.Name }}-mounter
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}-mounter
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      hostNetwork: true
      # Mounts run as processes of the node, in the mount namespace of its init.
      hostPID: true
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: {{ toJson .Values.node.tolerations }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: gofs
          image: {{ required "image is missing" .Values.image }}
          resources: {{ toJson .Values.mounter.resources }}
          args:
            - mounter
            - --socket=/mounter/mounter.sock
            - --dir={{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}/mounter
            - --client={{ .Values.clusterName }}-$(NODE)
            - --servers={{ template "servers" . }}
            - --token-file=/login/token
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: mounter, mountPath: /mounter}
            - {name: login, mountPath: /login, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - name: mounter
              mountPath: {{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}/mounter
      volumes:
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
        - {name: tmp, emptyDir: {}}
