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
