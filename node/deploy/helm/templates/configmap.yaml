{{- $properties := include "seedlog.properties" (include "seedlog.settings" .) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  {{- include "seedlog.metadata" (list .) | nindent 2 }}
data:
  server.properties: |
    {{- $properties | nindent 4 }}
  # For `kubectl exec`.
  client.properties: |
    {{- include "seedlog.properties" (include "seedlog.clientSettings" .) | nindent 4 }}
  {{- $host := printf "%s-0.%s" .Release.Name (include "seedlog.domain" .) }}
  # Pod 0's settings, for `seedlog recover`. The copy of the history needs them after restore.enabled is removed.
  restore.properties: |
    {{- $properties | nindent 4 }}
    node.id=0
    process.roles=broker,controller
    listeners=CLIENT://:9092,NODE://:9094,CONTROLLER://:9093
    advertised.listeners=CLIENT://{{ $host }}:9092,NODE://{{ $host }}:9094
