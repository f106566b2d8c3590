{{- $name := include "chronik.name" . }}
{{- $voters := include "chronik.voters" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
data:
  voters: {{ quote $voters }}
  separate: {{ quote .Values.controllers.separate }}
  {{- range $pool := (include "chronik.pools" . | fromJson).pools }}
  {{- range until (int $pool.replicas) }}
  {{- $id := add $pool.first . }}
  node-{{ $id }}.properties: |
    {{- include "chronik.properties" (dict "root" $ "pool" $pool "id" $id) | trim | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- $users := list }}
  {{- range $at, $user := .Values.users }}
  {{- $users = append $users (dict "name" $user.name "passwordFile" (printf "password-%d" $at)) }}
  {{- end }}
  {{- $topics := deepCopy .Values.topics }}
  {{- $mirrors := deepCopy (.Values.mirrors | default (list)) }}
  {{- range $at, $mirror := $mirrors }}
  {{- if $mirror.sourceConfig }}{{ $_ := set $mirror "sourceConfig" (printf "mirror-%d" $at) }}{{ end }}
  {{- end }}
  {{- range concat $topics $mirrors }}
  {{- $config := .config | default .topicConfig }}
  {{- range $key, $value := $config }}
  {{- if not (kindIs "invalid" $value) }}
  {{- $_ := set $config $key (include "chronik.setting" (dict "key" $key "value" $value)) }}
  {{- end }}
  {{- end }}
  {{- end }}
  declared.json: {{ dict "mirrors" $mirrors "topics" $topics "users" $users "userGroups" .Values.userGroups "acls" .Values.acls | toJson | quote }}
---
{{- $kept := dig "data" dict (lookup "v1" "Secret" .Release.Namespace (print $name "-admin")) }}
{{- $admin := .Values.auth.adminPassword | default (get $kept "password" | b64dec) | default (randAlphaNum 32) }}
{{- $node := .Values.auth.nodePassword | default (get $kept "node-password" | b64dec) | default (randAlphaNum 32) }}
{{- $client := list (print "security.protocol=" (include "chronik.protocol" .)) }}
{{- if .Values.tls.enabled }}
{{- $client = concat $client (list "ssl.truststore.type=PEM" "ssl.truststore.location=/etc/chronik/tls/ca.crt") }}
{{- end }}
{{- if .Values.auth.enabled }}
{{- if regexMatch "[\"\\\\\n]" (print $admin $node) }}
{{- fail "auth.adminPassword and auth.nodePassword must not contain quotes, backslashes or line breaks" }}
{{- end }}
{{- $login := printf "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" password=\"%s\";" $admin }}
{{- $client = concat $client (list "sasl.mechanism=PLAIN" (print "sasl.jaas.config=" (include "chronik.ascii" $login))) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-admin
  labels: {{- include "chronik.labels" . | nindent 4 }}
  annotations: {chronik/password-changes: {{ include "chronik.passwordChanges" . | quote }}}
data:
  client.properties: {{ print (join "\n" $client) "\n" | b64enc }}
  {{- if .Values.auth.enabled }}
  password: {{ b64enc $admin }}
  node-password: {{ b64enc $node }}
  {{- end }}
{{- if and .Values.tls.enabled .Values.tls.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  secretName: {{ include "chronik.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  privateKey: {algorithm: ECDSA, encoding: PKCS8}
  usages: [digital signature, server auth]
  {{- $service := print $name "." .Release.Namespace }}
  {{- $names := list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) }}
  {{- $addresses := list }}
  {{- range append .Values.external.hosts .Values.external.bootstrapHost | compact }}
  {{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
  {{- end }}
  dnsNames: {{ append $names (print "*." (include "chronik.domain" .)) | toJson }}
  ipAddresses: {{ toJson $addresses }}
{{- end }}
