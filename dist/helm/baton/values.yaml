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

# The chart makes a Secret for each of these once, unless its `existingSecret` names one. With neither it is off.
# An update cannot switch auth and tls.
generate: [auth, users, tls]
# Who gets in without a login: to the metrics, and without users to everything. Without users it has to have the pods'
# network too. 0.0.0.0/0 is everybody.
trustedNetworks: []
auth:
  # A Secret whose key `secret` has the shared secret, without which nobody changes masters and routes.
  existingSecret: ""
users:
  # A Secret with adminPassword and proxyPassword.
  existingSecret: ""
tls:
  # A Secret with tls.crt, tls.key and ca.crt.
  existingSecret: ""
  # `permissive` also serves clients without TLS.
  mode: enforcing
  # Further names or addresses for the certificates of the chart's own authority, such as that of an ingress.
  names: []
archive:
  # The S3 service that keeps a backup of each broker set, such as https://s3.eu-central-1.amazonaws.com.
  endpoint: ""
  bucket: ""
  region: us-east-1
  # A Secret with accessKey and secretKey for that bucket.
  existingSecret: ""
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
  # A set may replace each key below. Its `config` comes after the common one. `proxyPort` is its port at the proxies.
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
  # With 0 the proxies' Service leads to the brokers, and serves only gRPC.
  replicaCount: 2
  config: ""
  service:
    # LoadBalancer or NodePort publishes it.
    type: ClusterIP
    annotations: {}
    # The name or IP address at which clients outside reach it. The routes of remoting clients have it.
    address: ""
    # With type NodePort: the node port for remoting clients.
    nodePort: 0
    # The clients of these networks, such as that of the pods, get the Service's own name in the place of `address`.
    insideNetworks: []
  resources:
    requests: {cpu: 100m, memory: 64Mi}

# Topics, groups and users in the form of `baton apply` (docs/DECLARE.md). A Job applies them at each revision.
declaration:
  topics: []
  groups: []
  users: []
  # A Secret whose keys appear in /etc/baton/passwords, for the users' `passwordFile`.
  passwordSecret: ""
  # Also removes the topics, groups and users that are not listed.
  prune: false
  # Also makes the changes that shorten a retention, let unread messages expire, or end an order.
  acceptLosses: false
