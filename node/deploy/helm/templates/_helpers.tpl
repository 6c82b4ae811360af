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
{{- if (.Values.tiering).url }}
remote.log.storage.system.enable=true
{{- range $name := list "url" "region" "endpoint" }}
{{- with get $.Values.tiering $name }}
seedlog.remote.storage.{{ $name }}={{ . }}
{{- end }}
{{- end }}
{{- end }}
{{- range $name, $value := .Values.config }}
{{- /* Helm prints a large number with an exponent; JSON does not. */}}
{{ $name }}={{ kindIs "string" $value | ternary $value (toJson $value) | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}

{{- define "seedlog.serviceAccount" -}}
{{- with .Values.serviceAccount }}
{{- if or .create .name }}{{ .name | default $.Release.Name }}{{ end }}
{{- end }}
{{- end }}

{{- /* What the broker and the restore step have in common. */}}
{{- define "seedlog.container" -}}
image: {{ required "set image to one built from node/deploy/Dockerfile" .Values.image | quote }}
env:
  - name: NODE_ID
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
  - name: HOST
    value: {{ .Release.Name }}-$(NODE_ID).{{ include "seedlog.domain" . }}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
{{- with .Values.envFrom }}
envFrom: {{ toJson . }}
{{- end }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /var/lib/seedlog}
  - {name: config, mountPath: /run/seedlog, readOnly: true}
  {{- if .Values.secretName }}
  - {name: secret, mountPath: /run/secrets/seedlog, readOnly: true}
  {{- end }}
{{- end }}
