{{- $name := include "chronik.name" . }}
{{- $labels := merge (include "chronik.labels" . | fromYaml) .Values.metrics.labels }}
{{- if .Values.metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels:
      {{- include "chronik.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  jobLabel: app.kubernetes.io/name
  endpoints: [{port: http}]
{{- end }}
{{- if .Values.metrics.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec: {{ .Files.Get "files/alerts.yml" | fromYaml | toJson }}
{{- end }}
{{- if .Values.metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- include "chronik.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  chronik.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
