apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "seedlog.labels" . | nindent 4 }}
data:
  server.properties: |
    {{- include "seedlog.properties" . | nindent 4 }}
