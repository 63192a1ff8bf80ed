{{/*
The values that most charts have: labels, accounts, security contexts, volumes and affinity.
A component is "trackers", "agents" or "backup".
*/}}

{{/* The labels of an object, as JSON. Takes the root, then maps; an earlier one wins. */}}
{{- define "p2p.labels" -}}
{{- $root := first . }}
{{- $version := include "p2p.tag" $root | splitList "@" | first | trunc 63 | trimAll "-_." }}
{{- $all := dict
  "app.kubernetes.io/name" "p2p-cluster"
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/version" $version
  "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- range append (rest .) $root.Values.commonLabels | reverse }}
{{- range $key, $value := . }}{{ $_ := set $all $key $value }}{{ end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* The labels of a workload. Takes the root and its name, by which the selectors find its pods. */}}
{{- define "p2p.workloadLabels" -}}
{{- $app := index . 1 }}
{{- $own := dict "app.kubernetes.io/component" (trimPrefix "p2p-" $app) }}
{{- include "p2p.labels" (concat (list (first .) (dict "app" $app)) (slice . 2) (list $own)) }}
{{- end }}

{{/* A component's account, as JSON with "name" and "create". Takes the root and the component. */}}
{{- define "p2p.account" -}}
{{- $root := first . }}{{ $component := last . }}
{{- $given := (get $root.Values $component).serviceAccount | default dict }}
{{- $hasRights := or (ne $component "agents") (include "p2p.agentsAsk" $root) }}
{{- $create := not (empty (or $hasRights $given.name $given.annotations)) }}
{{- if kindIs "bool" $given.create }}{{ $create = $given.create }}{{ end }}
{{- if and (not $create) (not $given.name) $hasRights }}
{{- fail (printf "%s.serviceAccount.create is false, so set %s.serviceAccount.name to the account that gets their rights" $component $component) }}
{{- end }}
{{- if and (not $create) $given.annotations }}
{{- fail (printf "%s.serviceAccount.create is false, so put the annotations on your own account" $component) }}
{{- end }}
{{- $usual := ternary (printf "p2p-%s" (trimSuffix "s" $component)) "" $create }}
{{- toJson (dict "name" ($given.name | default $usual) "create" $create "annotations" $given.annotations) }}
{{- end }}

{{- define "p2p.accountName" -}}
{{- (include "p2p.account" . | fromJson).name }}
{{- end }}

{{/*
A component's podSecurityContext or securityContext, as JSON. Takes the root, the component and
that key.
*/}}
{{- define "p2p.security" -}}
{{- $root := first . }}{{ $component := index . 1 }}{{ $key := last . }}
{{- if not (hasKey $root.Values "enabled") }}
{{- fail "these values are those of a chart before 0.6.0, and would leave the pods unconfined. Upgrade with --reset-then-reuse-values instead of --reuse-values" }}
{{- end }}
{{- $all := dict }}
{{- range $name, $value := get (get $root.Values $component) $key | default dict }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $all $name }}{{ else }}{{ $_ := set $all $name $value }}{{ end }}
{{- end }}
{{- if and (eq $component "agents") (eq $key "podSecurityContext") (get $root.Values.agents "serverGroup") }}
{{- $_ := set $all "supplementalGroups" (append (get $all "supplementalGroups" | default list) (int64 $root.Values.agents.serverGroup)) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* The runAsUser or runAsGroup of a component's containers, else the image's. Takes the same. */}}
{{- define "p2p.runAs" -}}
{{- $id := 10001 }}
{{- range $key := list "podSecurityContext" "securityContext" }}
{{- $id = include "p2p.security" (list (first $) (index $ 1) $key) | fromJson | dig (last $) $id }}
{{- end }}
{{- int64 $id }}
{{- end }}

{{/* More items of a list. */}}
{{- define "p2p.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The trackers' affinity, as JSON: the user's, and one tracker to a node. */}}
{{- define "p2p.trackerAffinity" -}}
{{- $all := deepCopy (.Values.trackers.affinity | default dict) }}
{{- if not .Values.singleNode }}
{{- $apart := $all.podAntiAffinity | default dict }}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "app" "p2p-tracker")) }}
{{- $_ := set $all "podAntiAffinity" (set $apart $key (append (get $apart $key | default list) $term)) }}
{{- end }}
{{- toJson $all }}
{{- end }}
