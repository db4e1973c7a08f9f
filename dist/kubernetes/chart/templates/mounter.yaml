# A node's mounts die with this pod, so it has no probe and updates do not replace it. Drain the node, then delete it.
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
      dnsPolicy: ClusterFirstWithHostNet
      # A mount looks up the groups of the processes that use it, and the host's init reaps exited mount processes.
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
            - --dir=/mounter
            - --client={{ .Values.clusterName }}-$(NODE)
            - --servers={{ required "servers are missing" (join "," .Values.servers) }}
            - --token-file=/login/token
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: mounter, mountPath: /mounter}
            - {name: login, mountPath: /login, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - name: kubelet
              mountPath: {{ .Values.kubeletDir }}
              mountPropagation: Bidirectional
      volumes:
        - name: mounter
          hostPath:
            path: {{ .Values.kubeletDir }}/plugins/{{ .Values.driverName }}/mounter
            type: DirectoryOrCreate
        - name: kubelet
          hostPath:
            path: {{ .Values.kubeletDir }}
            type: Directory
        - name: login
          secret:
            secretName: {{ .Values.secret }}
        - {name: tmp, emptyDir: {}}
