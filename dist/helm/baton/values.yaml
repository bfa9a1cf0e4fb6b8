# docs/KUBERNETES.md explains the chart. The names of the four servers and their keys are those of Apache's chart.

# Push the result of `make image` to your registry. The default tag is the chart's appVersion.
image: {repository: baton, tag: "", pullPolicy: IfNotPresent}
imagePullSecrets: []

clusterName: DefaultCluster
clusterDomain: cluster.local
# With `required` the replicas of a server never share a node, and with `preferred` only if they must.
antiAffinity: preferred
# How long DNS caches and clients may keep an old address. CoreDNS and Java's clients do so for 30 s.
drainSeconds: 35
# Of all pods. OpenShift chooses the ids itself: set runAsUser, runAsGroup and fsGroup to null there.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 3000
  runAsGroup: 3000
  fsGroup: 3000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

auth:
  # A Secret with accessKey and secretKey, without which nobody changes masters and routes.
  existingSecret: ""
tls:
  # A Secret with tls.crt, tls.key and ca.crt.
  existingSecret: ""
  # `permissive` also serves clients without TLS.
  mode: enforcing
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# Each server also takes env (NAME: value), image, nodeSelector, tolerations, priorityClassName and podAnnotations.
# `config` has key=value lines for its file (docs/CONFIGURATION.md).
controller:
  # Cannot be changed after the installation.
  replicaCount: 3
  config: ""
  persistence: {enabled: true, size: 2Gi, storageClass: ""}
  resources:
    requests: {cpu: 100m, memory: 128Mi}

nameserver:
  replicaCount: 3
  config: ""
  persistence: {enabled: true, size: 1Gi, storageClass: ""}
  resources:
    requests: {cpu: 50m, memory: 64Mi}

broker:
  # A set may replace each key below. Its `config` comes after the common one.
  sets:
    - name: broker-a
  # Replicas of each set.
  replicaCount: 3
  config: ""
  persistence: {enabled: true, size: 20Gi, storageClass: ""}
  resources:
    requests: {cpu: 250m, memory: 512Mi}
  # The last in-sync replica waits so long for another one before Kubernetes kills it.
  terminationGracePeriodSeconds: 3600

proxy:
  # With 0 the Service for gRPC leads to the brokers, which serve it themselves. Publish it only with proxies.
  replicaCount: 0
  config: ""
  resources:
    requests: {cpu: 100m, memory: 64Mi}
