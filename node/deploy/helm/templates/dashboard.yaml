{{- if (.Values.dashboard).enabled }}
{{- $labels := include "seedlog.labels" . | fromYaml -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ printf "%s-dashboard" .Release.Name | quote }}
  labels: {{ include "seedlog.strings" (list $labels .Values.dashboard.labels .Values.commonLabels) }}
  annotations: {{ include "seedlog.strings" (list .Values.commonAnnotations) }}
data:
  seedlog.json: {{ .Files.Get "dashboard.json" | quote }}
{{- end }}
