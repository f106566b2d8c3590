{{- $name := include "chronik.name" . }}
{{- $v := .Values }}
{{- $wanted := int $v.replicas }}
{{- $running := dig "spec" "replicas" $wanted (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- $resize := list "cluster" "resize" (print "--keep=" (until $wanted | join ",")) "--execute" "--timeout=2m" }}
{{- with $v.rebalance.throttle }}{{ $resize = append $resize (print "--throttle=" .) }}{{ end }}
{{- if lt $wanted $running }}
---
{{- /* If this fails, Helm changes nothing, and the brokers stay. */}}
{{ include "chronik.job" (dict "root" . "name" "drain" "hook" "pre-upgrade" "retries" 0 "args" $resize) }}
{{- end }}
{{- if or (lt $wanted $running) (and (gt $wanted $running) $v.rebalance.enabled) }}
---
{{- /* This is no hook, because moving data may take longer than Helm waits. */}}
{{ include "chronik.job" (dict "root" . "name" (print "resize-" .Release.Revision) "retries" 6 "args" (append $resize "--wait=15m")) }}
{{- end }}
{{- if or $v.topics $v.users $v.userGroups $v.acls $v.mirrors }}
{{- $sources := list (dict "configMap" (dict "name" $name "items" (list (dict "key" "declared.json" "path" "declared.json")))) }}
{{- range $at, $user := $v.users }}
{{- $items := list (dict "key" "password" "path" (printf "password-%d" $at)) }}
{{- $sources = append $sources (dict "secret" (dict "name" (required "each user needs a secretName" $user.secretName) "items" $items)) }}
{{- end }}
{{- range $at, $mirror := $v.mirrors }}
{{- with $mirror.sourceConfig }}
{{- $items := list (dict "key" . "path" (printf "mirror-%d" $at)) }}
{{- $sources = append $sources (dict "secret" (dict "name" (required "a mirror's sourceConfig needs mirrorSecretName" $v.mirrorSecretName) "items" $items)) }}
{{- end }}
{{- end }}
{{- $apply := list "apply" "/etc/chronik/job/declared.json" "--wait=4m" }}
{{- if $v.allowShorterRetention }}
{{- $apply = append $apply "--yes" }}
{{- end }}
---
{{ include "chronik.job" (dict "root" . "name" "apply" "hook" "post-install,post-upgrade" "retries" 3 "args" $apply "sources" $sources) }}
{{- end }}
