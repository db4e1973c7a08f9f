{{- $sidecars := required "sidecars.repository is missing" .Values.sidecars.repository -}}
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
            - --socket=/csi/csi.sock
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
            - {name: mounter, mountPath: /mounter}
            - {name: csi, mountPath: /csi}
            - name: kubelet
              mountPath: {{ .Values.kubeletDir }}
              mountPropagation: Bidirectional
        - name: registrar
          image: {{ $sidecars }}/csi-node-driver-registrar:{{ .Values.sidecars.registrar }}
          args:
            - --csi-address=/csi/csi.sock
            - --kubelet-registration-path={{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}/csi.sock
          volumeMounts: [{name: csi, mountPath: /csi}, {name: registration, mountPath: /registration}]
        - name: livenessprobe
          image: {{ $sidecars }}/livenessprobe:{{ .Values.sidecars.livenessprobe }}
          args:
            - --csi-address=/csi/csi.sock
            - --http-endpoint=:9808
          volumeMounts: [{name: csi, mountPath: /csi}]
      volumes:
        - name: mounter
          hostPath:
            path: {{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}/mounter
            type: DirectoryOrCreate
        - name: csi
          hostPath:
            path: {{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}
            type: DirectoryOrCreate
        - name: kubelet
          hostPath:
            path: {{ .Values.kubeletDir }}
            type: Directory
        - name: registration
          hostPath:
            path: {{ .Values.kubeletDir }}/plugins_registry
            type: Directory
