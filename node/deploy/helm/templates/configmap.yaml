# An upgrade compares its values with these. The pods have the files in their spec.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  {{- include "seedlog.metadata" (list .) | nindent 2 }}
data:
  {{- include "seedlog.files" . | fromJson | toYaml | nindent 2 }}
