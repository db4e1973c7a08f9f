# These pods may be replaced at any time: no mount runs in them.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-node
  namespace: {{ .Release.Namespace }}
spec:
  selector:
    matchLabels:
      app: {{ .Release.Name }}-node
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}-node
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      securityContext: {runAsUser: 0}
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: {{ toJson .Values.node.tolerations }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: gofs
          image: {{ required "image is missing" .Values.image }}
          resources: {{ toJson .Values.node.resources }}
          args:
            - node
            - --socket=/registration/{{ .Values.driverName }}.sock
            - --name={{ .Values.driverName }}
            - --mounter=/mounter/mounter.sock
            - --topology={{ .Values.topology }}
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
              mountPath: {{ .Values.kubeletDir }}
              mountPropagation: Bidirectional
      volumes:
        # Here systemd learns which mounts are network filesystems.
        - {name: utab, hostPath: {path: /run/mount, type: DirectoryOrCreate}}
        - name: mounter
          hostPath:
            path: {{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}/mounter
            type: DirectoryOrCreate
        - name: kubelet
          hostPath:
            path: {{ .Values.kubeletDir }}
            type: Directory
        - name: registration
          hostPath:
            path: {{ .Values.kubeletDir }}/plugins_registry
            type: Directory
