{{- /*
Refuses changes that would apply only in part, or harm another release. 'helm template' and Argo CD
see no cluster, so every lookup is empty there. Then the agents' join step guards the nodes' keys,
and the policy below guards the directory.
*/}}
{{- $namespace := .Release.Namespace }}
{{- $path := clean .Values.agents.hostPath }}
{{- $port := include "p2p.oci" . | fromJson | empty | ternary "" (include "p2p.ociPort" .) }}
{{- $before := dict }}
{{- with lookup "apps/v1" "DaemonSet" $namespace "p2p-agent" }}{{ $before = include "p2p.taken" . | fromJson }}{{ end }}

{{- /* Only when the release takes something new on the nodes: other upgrades need no such right. */}}
{{- $isNew := or (ne $path ($before.path | default "")) (and $port (ne $port ($before.port | default ""))) }}
{{- if and $isNew (include "p2p.clusterWide" (list . "findReleases")) }}
{{- range include "p2p.otherAgents (without the right to list DaemonSets, set clusterWide.findReleases=false)" . | fromJsonArray }}
{{- $unless := "If the two never share a node, set clusterWide.findReleases=false" }}
{{- if and .path (or (hasPrefix (print .path "/") (print $path "/")) (hasPrefix (print $path "/") (print .path "/"))) }}
{{- fail (printf "the release in namespace %s keeps its nodes' keys and stores in %s, so give this one its own agents.hostPath, such as %s-%s. Neither may lie inside the other. %s" .namespace .path .path $namespace $unless) }}
{{- else if and $port (eq .port $port) }}
{{- fail (printf "the release in namespace %s mirrors images at port %s of its nodes, so give this one its own gateways.oci.port. %s" .namespace $port $unless) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and $before.path (ne $path $before.path) }}
{{- fail (printf "the agents use %s, and their readers would not follow them to %s. %s" $before.path $path (include "p2p.howToMove" .)) }}
{{- end }}

{{- range .Values.claimNamespaces }}
{{- $name := include "p2p.claimName" $ }}
{{- $volume := include "p2p.volumeName" (list $ .) }}
{{- $bound := lookup "v1" "PersistentVolumeClaim" . $name | dig "spec" "volumeName" $volume }}
{{- if ne $bound $volume }}
{{- fail (printf "namespace %s already has a claim %s, of the volume %s, so give this release its own claimName" . $name $bound) }}
{{- end }}
{{- $paths := printf "%s/data/paths" $path }}
{{- $old := lookup "v1" "PersistentVolume" "" $volume | dig "spec" "local" "path" $paths }}
{{- if ne $old $paths }}
{{- fail (printf "the volume %s shows %s, and Kubernetes cannot change that. %s" $volume $old (include "p2p.howToMove" $)) }}
{{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" $namespace "p2p-tracker" }}
{{- $replicas := include "p2p.replicas" $ | int }}
{{- if and (gt $replicas 3) (not (first .spec.template.spec.containers).lifecycle) }}
{{- fail "the running trackers admit only three, so finish the upgrade with trackers.replicas=3, and then raise it" }}
{{- end }}
{{- if lt $replicas (int .spec.replicas) }}
{{- $ready := 0 }}
{{- range until $replicas }}
{{- range lookup "v1" "Pod" $namespace (printf "p2p-tracker-%d" .) | dig "status" "conditions" list }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = add1 $ready }}{{ end }}
{{- end }}
{{- end }}
{{- if and (le (mul 2 $ready) $replicas) (gt (dig "status" "readyReplicas" 0 . | int) $ready) }}
{{- fail (printf "only %d of the first %d trackers are ready, which is no majority, so repair them before you lower trackers.replicas" $ready $replicas) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and .Values.claimNamespaces (include "p2p.clusterWide" (list . "holdHostPath")) (semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version) }}
# Kubernetes cannot change the directory of the claims, so it must not change the agents' alone.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: p2p-agent.{{ $namespace }}
  labels: {{ include "p2p.labels" (list $) }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote $namespace }}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [daemonsets]
        resourceNames: [p2p-agent]
        operations: [UPDATE]
  validations:
    - expression: >-
        object.spec.template.spec.volumes.filter(v, v.name == 'data').map(v, v.hostPath.path) ==
        oldObject.spec.template.spec.volumes.filter(v, v.name == 'data').map(v, v.hostPath.path)
      message: {{ printf "the claims would not follow the agents to another directory. %s" (include "p2p.howToMove" .) | quote }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: p2p-agent.{{ $namespace }}
  labels: {{ include "p2p.labels" (list $) }}
spec:
  policyName: p2p-agent.{{ $namespace }}
  validationActions: [Deny]
{{- end }}
