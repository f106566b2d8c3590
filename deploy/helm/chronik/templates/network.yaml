{{- $name := include "chronik.name" . }}
{{- $v := .Values }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "chronik.selector" . | nindent 4 }}
    app.kubernetes.io/component: broker
  ports:
    - {name: clients, port: 9092}
    - {name: http, port: 9404}
    {{- if $v.registry.enabled }}
    - {name: registry, port: 8081}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "chronik.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "chronik.selector" . | nindent 4 }}
  # The pods of jobs have no port of this name, and so are no endpoints.
  ports: [{name: http, port: 9404, targetPort: http}]
{{- if ne $v.external.type "None" }}
{{- /* The bootstrap Service has the id -1. */}}
{{- range $id := untilStep (ternary -1 0 $v.external.bootstrap) (int $v.replicas) 1 }}
{{- $isBroker := ge $id 0 }}
{{- $own := ternary dict $v.external.bootstrapAnnotations $isBroker }}
{{- if and $isBroker (lt $id (len $v.external.brokerAnnotations)) }}{{ $own = index $v.external.brokerAnnotations $id }}{{ end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ ternary $id "bootstrap" $isBroker }}-external
  labels: {{- include "chronik.labels" $ | nindent 4 }}
  annotations: {{ merge dict $own $v.external.annotations | toJson }}
spec:
  type: {{ $v.external.type }}
  {{- with $v.external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- if $isBroker }}
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  {{- else }}
  selector:
    {{- include "chronik.selector" $ | nindent 4 }}
    app.kubernetes.io/component: broker
  {{- end }}
  ports:
    - name: external
      port: 9095
      {{- if eq $v.external.type "NodePort" }}
      nodePort: {{ add $v.external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
{{- if $v.ingress.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-console
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  # A session is in the memory of one node, and the console is needed most while that node is not ready.
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-0}
  publishNotReadyAddresses: true
  ports: [{name: http, port: 9404}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}-console
  labels: {{- include "chronik.labels" . | nindent 4 }}
  annotations: {{ toJson $v.ingress.annotations }}
spec:
  {{- with $v.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- if $v.ingress.tls }}
  tls:
    - hosts: {{ toJson $v.console.hosts }}
      {{- with $v.ingress.secretName }}
      secretName: {{ quote . }}
      {{- end }}
  {{- end }}
  rules:
    {{- range $v.console.hosts }}
    - host: {{ quote . }}
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: {{ $name }}-console, port: {name: http}}}}]
    {{- end }}
{{- end }}
{{- if $v.networkPolicy.enabled }}
{{- $own := dict "podSelector" (dict "matchLabels" (include "chronik.selector" . | fromYaml)) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  podSelector: {{ toJson $own.podSelector }}
  policyTypes: [Ingress]
  ingress:
    - from: [{{ toJson $own }}]
    - ports: [{port: 9092}, {port: 8081}, {port: 9404}]
      {{- with $v.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    {{- if ne $v.external.type "None" }}
    - ports: [{port: 9095}]
    {{- end }}
{{- end }}
