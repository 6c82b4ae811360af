# An image built from node/deploy/Dockerfile, with its tag.
image: ""
imagePullPolicy: ""
imagePullSecrets: []

# For a single node, set both to 1.
replicas: 3
# The first pods are also controllers. This cannot change after the first start.
voters: 3

# Added to server.properties, with dotted or nested names. The listeners are named CLIENT, NODE and CONTROLLER.
config:
  listener.security.protocol.map: CLIENT:PLAINTEXT,NODE:PLAINTEXT,CONTROLLER:PLAINTEXT
  # With fewer than three pods, this and the internal topics' factors default to the number of pods.
  default.replication.factor: 3
  min.insync.replicas: 2

# An existing Secret. Its keys are files in /run/secrets/seedlog, and ${secret:/run/secrets/seedlog:KEY} in config and clientConfig.
secretName: ""

# Added to /run/seedlog/client.properties, with which commands in a pod log in to the NODE listener as the node does.
clientConfig: {}

# Further listeners by name and port, such as {RESCUE: 9099}. Add each to listener.security.protocol.map.
extraListeners: {}

storage:
  size: 20Gi
  className: ""

# The listener EXTERNAL, and a Service for each pod. Clients reach pod N at HOST:PORT+N.
external:
  enabled: false
  # NodePort, LoadBalancer, or ClusterIP for kubectl port-forward.
  type: NodePort
  # {id} stands for N. With NodePort, the default is the address of the pod's node.
  host: ""
  port: 30092
  # By default that of CLIENT. PLAINTEXT must be named here.
  protocol: ""
  # {id} stands for N in the values.
  annotations: {}
  loadBalancerSourceRanges: []

# Sets broker.rack to a label of the pod's node, and spreads the pods by that label. Creates a ClusterRole that can read nodes.
rack:
  enabled: false
  topologyKey: topology.kubernetes.io/zone

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  # Those by which your Prometheus selects it.
  labels: {}
  # With an authorizer, the metrics of topics, groups and links need a login to CLIENT with Describe on the cluster. An existing Secret
  # with the keys username and password for SASL, or tls.crt and tls.key for SSL; and ca.pem for TLS.
  loginSecret: ""
# A ConfigMap with the Grafana dashboard.
dashboard:
  enabled: false
  # Those by which Grafana's sidecar selects it.
  labels: {grafana_dashboard: "1"}

clusterDomain: cluster.local
# How long any DNS cache may keep a pod's old address. A recreated pod joins the cluster only after this time.
dnsCacheSeconds: 30
# A further pause between two pods of a rolling restart. Kubernetes ignores it before 1.34.
minReadySeconds: 30
# How long a deleted pod may wait for a safe moment to stop. The last two minutes are for the shutdown.
terminationGracePeriodSeconds: 86400
# With {type: OnDelete}, a pod gets new values only when you delete it.
updateStrategy: {}

resources: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# By default the pods prefer different nodes. Each of these two replaces its part of that default.
affinity: {}
topologySpreadConstraints: []

# For every object but the volume claims.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}
# The bootstrap Service.
service:
  annotations: {}

# Merged into the chart's, which meet the restricted Pod Security Standard as user 10001. null removes a field.
podSecurityContext: {}
securityContext: {}

tiering:
  # s3://BUCKET/PREFIX turns tiered storage on.
  url: ""
  region: ""
  # The URL of a store other than Amazon S3.
  endpoint: ""

# Added to every container, in the form of a pod's spec.
env: []
envFrom: []
extraVolumeMounts: []
extraVolumes: []

serviceAccount:
  create: false
  # By default the release's name if the account is created, and otherwise the namespace's default account.
  name: ""
  annotations: {}

restore:
  # Pod 0 restores the cluster from tiered storage, if no pod's volume belongs to a cluster.
  enabled: false
  # The cluster to restore, if the store has several.
  clusterId: ""
