{{- /*
`helm upgrade --reuse-values` takes the defaults of the release's previous chart, so the templates must work without any value that
an earlier chart lacked.
*/}}

{{- define "seedlog.labels" -}}
app.kubernetes.io/name: seedlog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* Merges a list of maps into one whose values are strings, as JSON. The first map wins. */}}
{{- define "seedlog.strings" -}}
{{- $all := dict }}
{{- range reverse . }}
{{- range $name, $value := . }}
{{- $_ := set $all $name (include "seedlog.text" $value) }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- /* Helm prints a large number with an exponent; JSON does not. */}}
{{- define "seedlog.text" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{- /* An object's labels and annotations. Takes the root and the object's own annotations. */}}
{{- define "seedlog.metadata" -}}
{{- $root := first . -}}
labels: {{ include "seedlog.strings" (list (include "seedlog.labels" $root | fromYaml) $root.Values.commonLabels) }}
annotations: {{ include "seedlog.strings" (append (rest .) $root.Values.commonAnnotations) }}
{{- end }}

{{- /* Takes defaults and the fields that replace them. Sprig's merge would skip false and 0. */}}
{{- define "seedlog.overridden" -}}
{{- $fields := first . }}
{{- range $name, $value := last . }}
{{- $_ := set $fields $name $value }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $fields $name }}{{ end }}
{{- end }}
{{- toJson $fields }}
{{- end }}

{{- define "seedlog.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "seedlog.rackLabel" -}}
{{- if (.Values.rack).enabled }}{{ .Values.rack.topologyKey | default "topology.kubernetes.io/zone" }}{{ end }}
{{- end }}

{{- /* The right to read nodes must not go to the namespace's default account. */}}
{{- define "seedlog.createsAccount" -}}
{{- if or (.Values.serviceAccount).create (and (.Values.rack).enabled (not (.Values.serviceAccount).name)) }}true{{ end }}
{{- end }}

{{- define "seedlog.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default (include "seedlog.createsAccount" . | empty | ternary "" .Release.Name) }}
{{- end }}

{{- /* The value `external` with its defaults, as JSON. Empty if it is off. */}}
{{- define "seedlog.external" -}}
{{- if (.Values.external).enabled }}
{{- toJson (merge (deepCopy .Values.external) (dict "type" "NodePort" "port" 30092)) }}
{{- else }}{}{{ end }}
{{- end }}

{{- /* What all containers have in common. It ends with `volumeMounts`, so that a container can add to them. */}}
{{- define "seedlog.container" -}}
image: {{ required "set image to one built from node/deploy/Dockerfile" .Values.image | quote }}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- with .Values.envFrom }}
envFrom: {{ toJson . }}
{{- end }}
resources: {{ toJson .Values.resources }}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ include "seedlog.overridden" (list $security .Values.securityContext) }}
env:
  - {name: NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
  - {name: HOST, value: "{{ .Release.Name }}-$(NODE_ID).{{ include "seedlog.domain" . }}"}
  - {name: CHART_POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
  - {name: CHART_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
  - {name: CHART_NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
  {{- /* An open CLIENT listener needs neither, and the file would break commands that name that listener. */}}
  {{- $settings := include "seedlog.settings" . | fromJson }}
  {{- if or (ne (include "seedlog.protocol" (list $settings "CLIENT")) "PLAINTEXT") (get $settings "authorizer.class.name") .Values.clientConfig }}
  {{- $variables := dict "SEEDLOG_BOOTSTRAP_SERVER" "$(HOST):9094" "SEEDLOG_COMMAND_CONFIG" "/run/seedlog/client.properties" }}
  {{- range .Values.env }}
  {{- if hasKey $variables .name }}{{ $variables = dict }}{{ end }}
  {{- end }}
  {{- range $name, $value := $variables }}
  - {name: {{ $name }}, value: {{ quote $value }}}
  {{- end }}
  {{- end }}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/seedlog}
  - {name: config, mountPath: /run/seedlog}
  {{- if .Values.secretName }}
  - {name: secret, mountPath: /run/secrets/seedlog, readOnly: true}
  {{- end }}
  {{- if (.Values.rack).enabled }}
  - {name: rack, mountPath: /run/rack}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- /* The start of a container's command. Takes the root and a script's name. The script must not use $(NAME) or $$, which Kubernetes expands. */}}
{{- define "seedlog.script" -}}
- bash
- -c
- |
  {{- (first .).Files.Get (printf "scripts/%s.bash" (last .)) | trim | nindent 2 }}
- {{ last . }}
{{- end }}
