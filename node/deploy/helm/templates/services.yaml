apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "seedlog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # No pod is ready before the voters have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "seedlog.labels" . | nindent 4 }}
  ports:
    - {name: client, port: 9092}
    - {name: controller, port: 9093}
    - {name: node, port: 9094}
    - {name: http, port: 9644}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "seedlog.labels" . | nindent 4 }}
spec:
  # A pod that lags is not ready, but still serves clients.
  publishNotReadyAddresses: true
  selector: {{- include "seedlog.labels" . | nindent 4 }}
  ports:
    - {name: client, port: 9092}
