{{- if (.Values.podMonitor).enabled }}
{{- $settings := include "seedlog.settings" . | fromJson }}
{{- $listener := get $settings "seedlog.http.security.listener" | default "CLIENT" | upper }}
{{- $protocol := include "seedlog.protocol" (list $settings $listener) }}
{{- $labels := include "seedlog.labels" . | fromYaml -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ include "seedlog.strings" (list $labels .Values.podMonitor.labels .Values.commonLabels) }}
  annotations: {{ include "seedlog.strings" (list .Values.commonAnnotations) }}
spec:
  selector:
    matchLabels: {{ toJson $labels }}
  podMetricsEndpoints:
    - port: http
      # The alert rules select this job.
      relabelings:
        - {action: replace, targetLabel: job, replacement: seedlog}
      {{- with .Values.podMonitor.loginSecret }}
      {{- if not (or (get $settings "authorizer.class.name") (get $settings "seedlog.http.security.listener")) }}
      {{- fail "podMonitor.loginSecret needs an authorizer; without one, the HTTP port takes no login" }}
      {{- else if eq $protocol "PLAINTEXT" }}
      {{- fail (printf "podMonitor.loginSecret needs a listener with logins, and %s is PLAINTEXT; name another in seedlog.http.security.listener" $listener) }}
      {{- end }}
      {{- if hasPrefix "SASL" $protocol }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
      {{- if hasSuffix "SSL" $protocol }}
      scheme: https
      tlsConfig:
        # Prometheus connects to a pod's address. All pods have the same certificate.
        serverName: {{ $.Release.Name }}-0.{{ include "seedlog.domain" $ }}
        ca: {secret: {name: {{ quote . }}, key: ca.pem}}
        {{- if eq $protocol "SSL" }}
        cert: {secret: {name: {{ quote . }}, key: tls.crt}}
        keySecret: {name: {{ quote . }}, key: tls.key}
        {{- end }}
      {{- end }}
      {{- end }}
{{- end }}
