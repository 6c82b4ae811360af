{{- if include "seedlog.createsAccount" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "seedlog.serviceAccount" . | quote }}
  {{- include "seedlog.metadata" (list . (.Values.serviceAccount).annotations) | nindent 2 }}
{{- end }}
{{- if (.Values.rack).enabled }}
{{- $role := printf "seedlog:%s:%s" .Release.Namespace .Release.Name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ quote $role }}
  {{- include "seedlog.metadata" (list .) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ quote $role }}
  {{- include "seedlog.metadata" (list .) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "seedlog.serviceAccount" . | quote }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
