{{- range .Values.claimNamespaces }}
{{- $volume := include "p2p.volumeName" (list $ .) }}
---
# On each node it is that node's own directory. Pod Security allows the claim, unlike a hostPath.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $volume }}
  labels: {{ include "p2p.labels" (list $) }}
spec:
  capacity: {storage: 1Gi} # required, and without effect
  accessModes: [ReadOnlyMany]
  mountOptions: [ro]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: ""
  claimRef: {namespace: {{ quote . }}, name: {{ include "p2p.claimName" $ | quote }}}
  local: {path: {{ printf "%s/data/paths" $.Values.agents.hostPath | clean | quote }}}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "p2p.claimName" $ | quote }}
  namespace: {{ quote . }}
  labels: {{ include "p2p.labels" (list $) }}
spec:
  accessModes: [ReadOnlyMany]
  storageClassName: ""
  volumeName: {{ $volume }}
  resources:
    requests: {storage: 1Gi}
{{- end }}
{{- with include "p2p.keptVolumes" . | fromJsonArray }}
---
# The keepers let a volume forget a deleted claim, so that a namespace that is made again binds it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: p2p-volumes.{{ $.Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], resourceNames: {{ toJson . }}, verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: p2p-volumes.{{ $.Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: p2p-volumes.{{ $.Release.Namespace }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "p2p.accountName" (list $ "trackers") | quote }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
