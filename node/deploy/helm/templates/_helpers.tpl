{{- define "seedlog.labels" -}}
app.kubernetes.io/name: seedlog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "seedlog.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "seedlog.properties" -}}
{{- if lt (int .Values.replicas) (int .Values.voters) }}
{{- fail "replicas must be at least voters" }}
{{- end }}
{{- $voters := list }}
{{- range until (int .Values.voters) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $.Release.Name . (include "seedlog.domain" $)) }}
{{- end -}}
controller.quorum.voters={{ join "," $voters }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=NODE
log.dirs=/var/lib/seedlog/data
seedlog.http.listener=:9644
config.providers=secret
config.providers.secret.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- range $name, $value := .Values.config }}
{{- /* Helm prints a large number with an exponent; JSON does not. */}}
{{ $name }}={{ kindIs "string" $value | ternary $value (toJson $value) | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}
