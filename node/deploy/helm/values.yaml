# An image built from node/deploy/Dockerfile.
image: ""
imagePullSecrets: []

replicas: 3
# The first pods are also controllers. Do not change this after the first start.
voters: 3

# Added to server.properties. The listeners are named CLIENT, NODE and CONTROLLER.
config:
  listener.security.protocol.map: CLIENT:PLAINTEXT,NODE:PLAINTEXT,CONTROLLER:PLAINTEXT
  default.replication.factor: 3
  min.insync.replicas: 2

# An existing Secret. Its keys are files in /run/secrets/seedlog, and ${secret:/run/secrets/seedlog:KEY} in config.
secretName: ""

storage:
  size: 20Gi
  className: ""

resources: {}
clusterDomain: cluster.local
# The pause between two pods of a rolling restart, after the restarted one has caught up.
minReadySeconds: 30

tiering:
  # s3://BUCKET/PREFIX turns tiered storage on.
  url: ""
  region: ""
  # The URL of a store other than Amazon S3.
  endpoint: ""

# Added to every container, in the form of a pod's spec.
env: []
envFrom: []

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
