# Pods of chart 0.3.0 mount this. Newer pods have the files in their spec, and an upgrade compares its values with these.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  {{- include "seedlog.metadata" (list .) | nindent 2 }}
data:
  {{- include "seedlog.files" . | fromJson | toYaml | nindent 2 }}
