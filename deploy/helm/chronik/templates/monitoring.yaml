{{- $name := include "chronik.name" . }}
{{- $labels := merge dict .Values.metrics.labels (include "chronik.labels" . | fromYaml) }}
{{- $job := print "chronik-" $name }}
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
  endpoints:
    - port: http
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        # A pod keeps its name, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.metrics.rules }}
{{- /* The rules read only this release, so that two releases do not each alert for both. */}}
{{- $own := printf `namespace="%s",job="%s"` .Release.Namespace $job }}
{{- $file := .Files.Get "files/alerts.yml" | fromYaml }}
{{- range $file.groups }}
{{- range .rules }}
{{- $expr := regexReplaceAll `\b(up|chronik_\w+)\b(\{([^}]*)\})?` .expr (printf "${1}{%s,${3}}" $own) }}
{{- $_ := set . "expr" (replace ",}" "}" $expr) }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec: {{ toJson $file }}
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
