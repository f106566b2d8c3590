# The source of values.schema.json and docs/reference/helm-values.md: `UPDATE_EXPECT=1 clients/run helm -k generated`.
# A comment of one line describes the value below it. `One of: a, b` lists the values that it may have.

# Number of brokers. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3
# Name of the StatefulSet, and of the Service that clients connect to; empty for the name of the release.
name: ""
# Kafka's cluster id; empty derives one from the namespace and the name. It must never change.
clusterId: ""
# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local
# Keys of server.properties. They override those of the chart.
config: {}

image:
  # Where you have pushed the image of `cargo xtask image`.
  repository: chronik
  # Its tag; empty for the chart's appVersion.
  tag: ""
  # When to pull it. One of: IfNotPresent, Always, Never
  pullPolicy: IfNotPresent
  # References to the Secrets that are needed to pull it.
  pullSecrets: []

controllers:
  # Number of voters. It can grow, but not shrink. Unless they are separate, they are the first brokers.
  replicas: 3
  # Run the controllers in pods of their own, with ids from 1000. It must never change.
  separate: false
  # Size of the volume of a separate controller.
  size: 2Gi
  # Requests and limits of a separate controller.
  resources: {requests: {cpu: 50m, memory: 64Mi}}

storage:
  # Number of volumes of each broker. Kubernetes does not allow changing this or the two below.
  volumes: 1
  # Size of each.
  size: 10Gi
  # Their StorageClass; empty for the default.
  className: ""

# Requests and limits of a broker. Memory beyond some 100 MiB is page cache.
resources: {requests: {cpu: 100m, memory: 256Mi}}
# Whether pods must be on different machines. One of: preferred, required
antiAffinity: preferred
# Labels that a machine must have.
nodeSelector: {}
# Taints that the pods tolerate.
tolerations: []
# Annotations of the pods.
podAnnotations: {}
# More environment variables of the nodes.
env: []
# How long a terminating pod waits until the cluster can do without it. It stops after that in any case.
stopWaitSeconds: 300

racks:
  # Take `broker.rack` from a label of the machine, and spread the pods over its values. It needs a ClusterRole.
  enabled: false
  # That label.
  label: topology.kubernetes.io/zone

rebalance:
  # Move replicas to new brokers. Brokers that are to leave are always drained.
  enabled: true
  # Limit of the moves per second and broker, such as 50MB; empty for none.
  throttle: ""

external:
  # The type of the Service that each broker gets for clients outside. One of: None, NodePort, LoadBalancer
  type: None
  # The host that each broker advertises, by id. A NodePort broker without one advertises its machine's address.
  hosts: []
  # The NodePort of broker 0. Broker N has this plus N.
  firstNodePort: 30092
  # Annotations of these Services.
  annotations: {}

tls:
  # Encrypt all listeners.
  enabled: false
  # A Secret with tls.key, tls.crt and ca.crt; empty for NAME-tls.
  secretName: ""
  # The cert-manager issuer that is to write that Secret, with `name` and `kind`.
  issuerRef: {}

auth:
  # Require logins on all listeners, and enforce ACLs.
  enabled: false
  # Password of the super user `admin`; empty generates one and keeps it.
  adminPassword: ""
  # Password with which the nodes log in to each other; empty generates one and keeps it. It must never change.
  nodePassword: ""

# Topics, as in the file of `chronik apply`.
topics: []
# SCRAM users, each with `name`, and `secretName` for a Secret with the key `password`.
users: []
# ACLs, as in the file of `chronik apply`.
acls: []

console:
  # Host names under which browsers reach port 9404, or clients without a login the registry. `kubectl port-forward` needs none.
  hosts: []
  # Networks from which the console and `/logs` may be used, such as that of your ingress controller.
  networks: []

registry:
  # Serve the schema registry and records over HTTP on port 8081.
  enabled: false

tier:
  # The bucket for tiered storage, such as s3://bucket/prefix; empty for none.
  url: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
  secretName: ""

metrics:
  # Networks that may read the metrics of topics and groups when `auth.enabled` is set.
  networks: []
  # Create a ServiceMonitor.
  serviceMonitor: false
  # Create a PrometheusRule with Chronik's alerts.
  rules: false
  # Create a ConfigMap with the dashboard, labelled for Grafana's sidecar.
  dashboard: false
  # Labels of the ServiceMonitor and the PrometheusRule, by which your Prometheus selects them.
  labels: {}

networkPolicy:
  # Close the ports between nodes to all other pods.
  enabled: true
  # The peers that may reach the ports for clients, the registry and HTTP; empty for all.
  clients: []

serviceAccount:
  # Annotations of the nodes' ServiceAccount, for example for a cloud identity.
  annotations: {}
