{{/* What guards.yaml and the objects that it guards share. */}}

{{- define "p2p.replicas" -}}
{{- .Values.trackers.replicas | int }}
{{- end }}

{{- define "p2p.claimName" -}}
{{- .Values.claimName }}
{{- end }}

{{- define "p2p.ociPort" -}}
{{- (include "p2p.oci" . | fromJson).port | default 7183 | int }}
{{- end }}

{{/* The volume behind a claim. Takes the root and the claim's namespace. */}}
{{- define "p2p.volumeName" -}}
{{- $root := first . }}
{{- printf "%s.%s.%s" (include "p2p.claimName" $root) $root.Release.Namespace (last .) }}
{{- end }}

{{/* Not empty if a key of clusterWide is on. Takes the root and the key. */}}
{{- define "p2p.clusterWide" -}}
{{- if get (first .).Values.clusterWide (last .) }}on{{ end }}
{{- end }}

{{/* The volumes that the keepers free, as a JSON list. */}}
{{- define "p2p.keptVolumes" -}}
{{- $all := list }}
{{- if include "p2p.clusterWide" (list . "freeVolumes") }}
{{- range .Values.claimNamespaces }}{{ $all = append $all (include "p2p.volumeName" (list $ .)) }}{{ end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- define "p2p.howToMove" -}}
Keep agents.hostPath, or move it: stop the pods that read placed names, delete each claim {{ include "p2p.claimName" . }} and its volume, delete the DaemonSet p2p-agent, and upgrade. See 'Move the directory' in docs/fleet/kubernetes.md
{{- end }}

{{/* What a DaemonSet of agents takes on its nodes, as JSON with "path" and "port". */}}
{{- define "p2p.taken" -}}
{{- $taken := dict "path" "" "port" "" }}
{{- range .spec.template.spec.volumes }}
{{- if and (eq .name "data") .hostPath }}{{ $_ := set $taken "path" (clean .hostPath.path | dir) }}{{ end }}
{{- end }}
{{- range (first .spec.template.spec.containers).ports }}
{{- with .hostPort }}{{ $_ := set $taken "port" (int . | toString) }}{{ end }}
{{- end }}
{{- toJson $taken }}
{{- end }}

{{/* Helm prints this name if the user may not list the DaemonSets of all namespaces. */}}
{{- define "p2p.otherAgents (without the right to list DaemonSets, set clusterWide.findReleases=false)" -}}
{{- $others := list }}
{{- range (lookup "apps/v1" "DaemonSet" "" "").items }}
{{- if and (eq .metadata.name "p2p-agent") (ne .metadata.namespace $.Release.Namespace) }}
{{- $selector := .spec.template.spec.nodeSelector | default dict }}
{{- $isApart := false }}
{{- range $key, $value := $.Values.agents.nodeSelector }}
{{- if ne $value (dig $key $value $selector) }}{{ $isApart = true }}{{ end }}
{{- end }}
{{- if not $isApart }}
{{- $others = append $others (set (include "p2p.taken" . | fromJson) "namespace" .metadata.namespace) }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $others }}
{{- end }}
