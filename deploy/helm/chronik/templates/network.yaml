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
{{- range until (int $v.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ . }}-external
  labels: {{- include "chronik.labels" $ | nindent 4 }}
  annotations: {{ toJson $v.external.annotations }}
spec:
  type: {{ $v.external.type }}
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }}}
  ports:
    - name: external
      port: 9095
      {{- if eq $v.external.type "NodePort" }}
      nodePort: {{ add $v.external.firstNodePort . }}
      {{- end }}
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
