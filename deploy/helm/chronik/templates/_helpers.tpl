{{- define "chronik.name" -}}
{{ .Values.name | default .Release.Name }}
{{- end }}

{{- define "chronik.selector" -}}
app.kubernetes.io/name: chronik
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "chronik.labels" -}}
{{ include "chronik.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The domain below which each pod has its name. */}}
{{- define "chronik.domain" -}}
{{ include "chronik.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "chronik.bootstrap" -}}
{{ include "chronik.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:9092
{{- end }}

{{- define "chronik.voters" -}}
{{ ternary .Values.controllers.replicas (min .Values.controllers.replicas .Values.replicas) .Values.controllers.separate | int }}
{{- end }}

{{/* The StatefulSets, as a JSON object with the list `pools`. A pod's ordinal is its node id. */}}
{{- define "chronik.pools" -}}
{{- $name := include "chronik.name" . }}
{{- $storage := .Values.storage }}
{{- $pools := list (dict "component" "broker" "name" $name "first" 0 "replicas" .Values.replicas
      "volumes" $storage.volumes "size" $storage.size "resources" .Values.resources) }}
{{- with .Values.controllers }}
{{- if .separate }}
{{- $pools = append $pools (dict "component" "controller" "name" (print $name "-controller") "first" 1000
      "replicas" .replicas "volumes" 1 "size" .size "resources" .resources) }}
{{- end }}
{{- end }}
{{- dict "pools" $pools | toJson }}
{{- end }}

{{- define "chronik.protocol" -}}
{{ ternary "SASL_" "" .Values.auth.enabled }}{{ ternary "SSL" "PLAINTEXT" .Values.tls.enabled }}
{{- end }}

{{- define "chronik.tlsSecret" -}}
{{ .Values.tls.secretName | default (print (include "chronik.name" .) "-tls") }}
{{- end }}

{{/* What the pods of nodes and of jobs have in common. */}}
{{- define "chronik.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "chronik.container" -}}
name: chronik
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* With these three, `chronik` in a pod reaches the cluster as its administrator. */}}
{{- define "chronik.adminEnv" -}}
- {name: CHRONIK_BOOTSTRAP_SERVER, value: {{ quote . }}}
- {name: CHRONIK_COMMAND_CONFIG, value: /etc/chronik/admin/client.properties}
{{- end }}

{{- define "chronik.adminMounts" -}}
- {name: admin, mountPath: /etc/chronik/admin, readOnly: true}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /etc/chronik/tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "chronik.adminVolumes" -}}
- {name: admin, secret: {secretName: {{ include "chronik.name" . }}-admin}}
{{- if .Values.tls.enabled }}
- {name: tls, secret: {secretName: {{ include "chronik.tlsSecret" . }}}}
{{- end }}
{{- end }}

{{/* A Job that runs `chronik` with `args`. `hook` names its Helm hooks, and `sources` the files in /etc/chronik/job. */}}
{{- define "chronik.job" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "chronik.name" .root }}-{{ .name }}
  labels: {{- include "chronik.labels" .root | nindent 4 }}
  {{- with .hook }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-delete-policy: before-hook-creation
  {{- end }}
spec:
  backoffLimit: {{ .retries }}
  template:
    metadata:
      labels:
        {{- include "chronik.selector" .root | nindent 8 }}
        app.kubernetes.io/component: job
    spec:
      {{- include "chronik.pod" .root | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - {{- include "chronik.container" .root | nindent 10 }}
          args: {{ toJson .args }}
          env: {{- include "chronik.bootstrap" .root | include "chronik.adminEnv" | nindent 12 }}
          resources: {requests: {cpu: 50m, memory: 64Mi}}
          volumeMounts:
            {{- include "chronik.adminMounts" .root | nindent 12 }}
            {{- if .sources }}
            - {name: job, mountPath: /etc/chronik/job, readOnly: true}
            {{- end }}
      volumes:
        {{- include "chronik.adminVolumes" .root | nindent 8 }}
        {{- with .sources }}
        - {name: job, projected: {sources: {{ toJson . }}}}
        {{- end }}
{{- end }}
