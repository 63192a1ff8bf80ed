{{- with .Values.metrics.podMonitors }}
{{- if .enabled }}
{{- $monitors := . }}
{{- range list (dict "app" "p2p-tracker" "authority" "trackers.pem" "server" "tracker") (dict "app" "p2p-agent" "authority" "clients.pem" "server" "peer") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .app }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "p2p.labels" (list $ $monitors.labels) }}
spec:
  jobLabel: app # deploy/prometheus/alerts.yml expects these names
  selector:
    matchLabels: {app: {{ .app }}}
  podMetricsEndpoints:
    - port: http
      scheme: https
      interval: {{ $monitors.interval }}
      tlsConfig:
        serverName: {{ .server }}.p2p-cluster
        ca:
          secret: {name: p2p-metrics, key: {{ .authority }}}
        cert:
          secret: {name: p2p-metrics, key: certificate.pem}
        keySecret: {name: p2p-metrics, key: key.pem}
{{- end }}
{{- end }}
{{- end }}
