{{- /* Rejects values that would have no effect, where the schema could not say why. */}}
{{- define "seedlog.checkValues" -}}
{{- $settings := include "seedlog.settings" . | fromJson }}
{{- $external := include "seedlog.external" . | fromJson }}
{{- if lt (int .Values.replicas) (int .Values.voters) }}
{{- fail "replicas must be at least voters, and voters cannot change after the first start; for a single node, install with replicas=1,voters=1" }}
{{- end }}
{{- if not (include "seedlog.text" .Values.storage.size | regexMatch "^[0-9.]+([kMGTPE]|[KMGTPE]i|e[0-9]+)?$") }}
{{- fail "storage.size must be a Kubernetes quantity, such as 20Gi" }}
{{- end }}
{{- if and (.Values.restore).enabled (not (get $settings "seedlog.remote.storage.url")) }}
{{- fail "restore.enabled needs tiering.url" }}
{{- end }}
{{- if and (not (.Values.tiering).url) (or (.Values.tiering).region (.Values.tiering).endpoint) }}
{{- fail "tiering.region and tiering.endpoint need tiering.url" }}
{{- end }}
{{- if and (.Values.serviceAccount).annotations (not (include "seedlog.createsAccount" .)) }}
{{- fail "serviceAccount.annotations needs serviceAccount.create" }}
{{- end }}
{{- if and (not (.Values.podMonitor).enabled) (or (.Values.podMonitor).loginSecret (.Values.podMonitor).labels) }}
{{- fail "podMonitor.loginSecret and podMonitor.labels need podMonitor.enabled" }}
{{- end }}
{{- if and (.Values.rack).enabled (hasKey $settings "broker.rack") }}
{{- fail "rack.enabled replaces broker.rack; remove one of them" }}
{{- end }}
{{- if ne (get $settings "seedlog.http.listener" | splitList ":" | last) "9644" }}
{{- fail "seedlog.http.listener must keep port 9644, which the probes use" }}
{{- end }}
{{- if and $external (ne $external.type "NodePort") (not $external.host) }}
{{- fail (printf "external.type=%s needs external.host, the name at which clients reach each pod" $external.type) }}
{{- end }}
{{- if and $external $external.loadBalancerSourceRanges (ne $external.type "LoadBalancer") }}
{{- fail "external.loadBalancerSourceRanges needs external.type=LoadBalancer" }}
{{- end }}
{{- range $name, $_ := .Values.extraListeners }}
{{- if not (include "seedlog.protocol" (list $settings $name)) }}
{{- fail (printf "add the extra listener %s to listener.security.protocol.map" $name) }}
{{- end }}
{{- end }}
{{- range $name, $_ := include "seedlog.labels" . | fromYaml }}
{{- if or (hasKey ($.Values.commonLabels | default dict) $name) (hasKey ($.Values.podLabels | default dict) $name) }}
{{- fail (printf "the label %s selects the pods, and cannot be changed" $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Rejects an upgrade that would fail halfway or stop partitions. `helm template` sees no cluster, and skips this. */}}
{{- define "seedlog.checkUpgrade" -}}
{{- $name := .Release.Name }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $size := (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- $wanted := include "seedlog.text" $.Values.storage.size }}
{{- if ne (include "seedlog.bytes" $size) (include "seedlog.bytes" $wanted) }}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $wanted))) | toJson }}
{{- $kubectl := print "kubectl -n " $.Release.Namespace }}
{{- fail (printf "a StatefulSet cannot change storage.size from %s to %s. To enlarge the volumes while the pods run:\n  %s get pvc -o name -l app.kubernetes.io/name=seedlog,app.kubernetes.io/instance=%s | xargs %s patch -p '%s'\n  %s delete statefulset %s --cascade=orphan\nThen repeat this upgrade." $size $wanted $kubectl $name $kubectl $patch $kubectl $name) }}
{{- end }}
{{- end }}

{{- /* A first install that never formed a cluster may still be corrected. */}}
{{- if (lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "status" "readyReplicas" 0) }}
{{- $file := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "server.properties" "" }}
{{- $before := regexFindAll "(?m)^controller\\.quorum\\.voters=.*" $file -1 | last | default "" | splitList "@" | rest | len }}
{{- $after := get (include "seedlog.settings" . | fromJson) "controller.quorum.voters" | splitList "@" | rest | len }}
{{- if and $before (ne $before $after) }}
{{- fail (printf "voters cannot change after the first start; keep it at %d" $before) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The API server rewrites a quantity such as 1024Mi, so sizes are compared by value. */}}
{{- define "seedlog.bytes" -}}
{{- $unit := regexFind "[kKMGTPE]i?$" . }}
{{- $bytes := trimSuffix $unit . | float64 }}
{{- range until (get (dict "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trunc 1 $unit | upper) | default 0) }}
{{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) }}
{{- end }}
{{- ceil $bytes | int64 }}
{{- end }}
