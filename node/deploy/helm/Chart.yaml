apiVersion: v2
name: seedlog
description: A Kafka-compatible replicated log
version: 0.5.0
# The pod-index label gives each pod its node id.
kubeVersion: ">=1.28.0-0"
