{{/* The server.properties of the node `id` of `pool`. */}}
{{- define "chronik.properties" -}}
{{- $root := .root }}
{{- $v := $root.Values }}
{{- $id := int .id }}
{{- $name := include "chronik.name" $root }}
{{- $domain := include "chronik.domain" $root }}
{{- $host := printf "%s-%d.%s" .pool.name $id $domain }}
{{- $protocol := include "chronik.protocol" $root }}
{{- $voters := include "chronik.voters" $root | int }}
{{- $isBroker := eq .pool.component "broker" }}
{{- $isController := or (not $isBroker) (and (not $v.controllers.separate) (lt $id $voters)) }}
{{- $copies := min 3 $v.replicas }}

{{- $quorum := list }}
{{- range until $voters }}
{{- $pod := ternary (printf "%s-controller-%d" $name (add 1000 .)) (printf "%s-%d" $name .) $v.controllers.separate }}
{{- $quorum = append $quorum (printf "%s.%s:9093" $pod $domain) }}
{{- end }}

{{- $roles := list }}
{{- $listeners := list }}
{{- $advertised := list }}
{{- if $isBroker }}
{{- $roles = list "broker" }}
{{- $listeners = list "CLIENTS://:9092" "BROKERS://:9094" }}
{{- $advertised = list (printf "CLIENTS://%s:9092" $host) (printf "BROKERS://%s:9094" $host) }}
{{- if ne $v.external.type "None" }}
{{- $outside := "${env:HOST_IP}" }}
{{- if lt $id (len $v.external.hosts) }}
{{- $outside = index $v.external.hosts $id }}
{{- else if eq $v.external.type "LoadBalancer" }}
{{- fail (printf "external.hosts has no host for broker %d: name the DNS name or address of each load balancer" $id) }}
{{- end }}
{{- $port := ternary (add $v.external.firstNodePort $id) 9095 (eq $v.external.type "NodePort") }}
{{- $listeners = append $listeners "EXTERNAL://:9095" }}
{{- $advertised = append $advertised (printf "EXTERNAL://%s:%d" $outside $port) }}
{{- end }}
{{- end }}
{{- if $isController }}
{{- $roles = append $roles "controller" }}
{{- $listeners = append $listeners "CONTROLLER://:9093" }}
{{- $advertised = append $advertised (printf "CONTROLLER://%s:9093" $host) }}
{{- end }}

{{- $own := dict
  "node.id" $id
  "process.roles" (join "," $roles)
  "cluster.id" ($v.clusterId | default (print (printf "%s/%s" $root.Release.Namespace $name | sha256sum | trunc 21) "A"))
  "listeners" (join "," $listeners)
  "advertised.listeners" (join "," $advertised)
  "listener.security.protocol.map" (replace "?" $protocol "CLIENTS:?,BROKERS:?,CONTROLLER:?,EXTERNAL:?")
  "inter.broker.listener.name" "BROKERS"
  "controller.listener.names" "CONTROLLER"
  "controller.quorum.bootstrap.servers" (join "," $quorum)
  "controller.quorum.auto.join.enable" $isController
  "initial.broker.registration.timeout.ms" 600000
  "default.replication.factor" $copies
  "min.insync.replicas" (max 1 (sub $copies 1))
  "chronik.change.feed.enable" false
  "chronik.topic.undelete.ms" 86400000
  "chronik.http.listener" ":9404"
  "chronik.console.hosts" (join "," $v.console.hosts)
  "chronik.console.networks" (join "," $v.console.networks)
  "chronik.metrics.networks" (join "," $v.metrics.networks)
  "config.providers" "env,dir,machine"
  "config.providers.env.class" "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
  "config.providers.dir.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
  "config.providers.machine.class" "KubernetesNodeLabelConfigProvider" }}

{{- /* Otherwise these topics begin with one replica and grow as brokers join. */}}
{{- if or (eq $copies 3) $v.controllers.separate }}
{{- range list "offsets.topic" "transaction.state.log" "share.coordinator.state.topic" }}
{{- $_ := set $own (print . ".replication.factor") $copies }}
{{- end }}
{{- range list "transaction.state.log" "share.coordinator.state.topic" }}
{{- $_ := set $own (print . ".min.isr") (max 1 (sub $copies 1)) }}
{{- end }}
{{- end }}

{{- if $v.tls.enabled }}
{{- $own = merge $own (dict
  "ssl.keystore.type" "PEM" "ssl.keystore.location" "/etc/chronik/tls"
  "ssl.truststore.type" "PEM" "ssl.truststore.location" "/etc/chronik/tls/ca.crt") }}
{{- end }}

{{- if $v.auth.enabled }}
{{- $plain := "org.apache.kafka.common.security.plain.PlainLoginModule required" }}
{{- $admin := "user_admin=\"${dir:/etc/chronik/admin:password}\"" }}
{{- $node := replace "?" "\"${dir:/etc/chronik/admin:node-password}\"" "username=\"node\" password=? user_node=?" }}
{{- $own = merge $own (dict
  "sasl.enabled.mechanisms" "PLAIN"
  "sasl.mechanism.controller.protocol" "PLAIN"
  "sasl.mechanism.inter.broker.protocol" "PLAIN"
  "listener.name.brokers.plain.sasl.jaas.config" (printf "%s %s;" $plain $node)
  "listener.name.controller.plain.sasl.jaas.config" (printf "%s %s %s;" $plain $node $admin)
  "listener.name.clients.sasl.enabled.mechanisms" "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN"
  "listener.name.clients.plain.sasl.jaas.config" (printf "%s %s;" $plain $admin)
  "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
  "super.users" "User:node;User:admin") }}
{{- if $v.audit.enabled }}
{{- $own = merge $own (dict "chronik.audit.log" "stderr" "chronik.audit.reads" (join "," $v.audit.reads)) }}
{{- end }}
{{- if ne $v.external.type "None" }}
{{- $_ := set $own "listener.name.external.sasl.enabled.mechanisms" "SCRAM-SHA-512,SCRAM-SHA-256" }}
{{- end }}
{{- end }}

{{- if $v.registry.enabled }}
{{- $_ := set $own "chronik.registry.listener" ":8081" }}
{{- $service := printf "%s.%s" $name $root.Release.Namespace }}
{{- $names := list $name $service (print $service ".svc") (print $name (trimPrefix (print $name "-nodes") $domain)) }}
{{- $_ := set $own "chronik.console.hosts" (concat $v.console.hosts $names | join ",") }}
{{- if $isBroker }}
{{- $_ := set $own "chronik.registry.security.listener" "CLIENTS" }}
{{- end }}
{{- end }}
{{- if and $isBroker $v.mirrorSecretName }}
{{- $_ := set $own "chronik.mirrors.secrets.dir" "/etc/chronik/mirrors" }}
{{- end }}
{{- if $v.tier.url }}
{{- $_ := set $own "chronik.tier.url" $v.tier.url }}
{{- end }}

{{- range $key, $value := $v.config }}
{{- $_ := set $own $key $value }}
{{- end }}
{{- range $key, $value := $own }}
{{- if not (kindIs "invalid" $value) }}
{{- $text := include "chronik.setting" (dict "key" $key "value" $value) }}
{{- $text = $text | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" | replace "\t" "\\t" | replace "\f" "\\f" }}
{{ $key }}={{ include "chronik.ascii" (regexReplaceAllLiteral "^ | $" $text "\\u0020") }}
{{- end }}
{{- end }}
{{- end }}

{{/* A line of a properties file, with each character beyond ASCII as its \u escape, or a surrogate pair of them. */}}
{{- define "chronik.ascii" -}}
{{- $text := . }}
{{- range $letter := regexFindAll "[^[:ascii:]]" $text -1 }}
{{- $code := printf "%+q" $letter | trimAll "\"" | substr 2 -1 | print "0x" | int }}
{{- $above := sub $code 65536 }}
{{- $escape := printf "\\u%04x" $code }}
{{- if ge $above 0 }}
{{- $escape = printf "\\u%04x\\u%04x" (add 55296 (div $above 1024)) (add 56320 (mod $above 1024)) }}
{{- end }}
{{- $text = replace $letter $escape $text }}
{{- end }}
{{- $text }}
{{- end }}
