{{- range .Values.claimNamespaces }}
{{- $volume := printf "p2p-models.%s.%s" $.Release.Namespace . }}
---
# On each node it is that node's own directory. Pod Security allows the claim, unlike a hostPath.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $volume }}
spec:
  capacity: {storage: 1Gi} # required, and without effect
  accessModes: [ReadOnlyMany]
  mountOptions: [ro]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: ""
  claimRef: {namespace: {{ quote . }}, name: p2p-models}
  local: {path: {{ printf "%s/data/paths" $.Values.agents.hostPath | clean | quote }}}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: p2p-models
  namespace: {{ quote . }}
spec:
  accessModes: [ReadOnlyMany]
  storageClassName: ""
  volumeName: {{ $volume }}
  resources:
    requests: {storage: 1Gi}
{{- end }}
