apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  {{- include "seedlog.metadata" (list .) | nindent 2 }}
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
  {{- include "seedlog.metadata" (list . (.Values.service).annotations) | nindent 2 }}
spec:
  # A pod that lags is not ready, but still serves clients.
  publishNotReadyAddresses: true
  selector: {{- include "seedlog.labels" . | nindent 4 }}
  ports:
    - {name: client, port: 9092}
{{- with $external := include "seedlog.external" . | fromJson }}
{{- range $id := until (int $.Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $id }}-external
  {{- include "seedlog.metadata" (list $ $external.annotations) | replace "{id}" (toString $id) | nindent 2 }}
spec:
  type: {{ $external.type }}
  # A pod that lags, or that waits to stop, may still lead partitions.
  publishNotReadyAddresses: true
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "seedlog.labels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $id }}
  ports:
    - name: external
      port: {{ add $external.port $id }}
      targetPort: 9095
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.port $id }}
      {{- end }}
{{- end }}
{{- end }}
