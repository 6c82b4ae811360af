{{- /* Adds `value` to the map `into`, under dotted names. `--set config.a.b=1` nests, and a values file may have either form. */}}
{{- define "seedlog.flatten" -}}
{{- if kindIs "map" .value }}
{{- range $key, $value := .value }}
{{- include "seedlog.flatten" (dict "into" $.into "value" $value "name" (trimPrefix "." (print $.name "." $key))) }}
{{- end }}
{{- else if not (kindIs "invalid" .value) }}
{{- if not (regexMatch "^[A-Za-z0-9_][A-Za-z0-9_.-]*$" .name) }}
{{- fail (printf "%q is not the name of a setting" .name) }}
{{- end }}
{{- $items := list }}
{{- range kindIs "slice" .value | ternary .value (list .value) }}
{{- if or (kindIs "map" .) (kindIs "slice" .) }}{{ fail (printf "%s must be a value or a list of values" $.name) }}{{ end }}
{{- $items = append $items (include "seedlog.text" .) }}
{{- end }}
{{- $text := join "," $items }}
{{- if and (hasKey .into .name) (ne (get .into .name) $text) }}
{{- fail (printf "%s has one value under its dotted name and another under nested names; to replace a dotted name with --set, write '%s'" .name (replace "." "\\." .name)) }}
{{- end }}
{{- $_ := set .into .name $text }}
{{- end }}
{{- end }}

{{- /* A listener's security protocol. Takes the settings and the listener's name. */}}
{{- define "seedlog.protocol" -}}
{{- $protocol := "" }}
{{- range get (first .) "listener.security.protocol.map" | upper | nospace | splitList "," }}
{{- if hasPrefix (print (last $) ":") . }}{{ $protocol = splitList ":" . | last }}{{ end }}
{{- end }}
{{- $protocol }}
{{- end }}

{{- /* All settings that the pods share, as JSON. */}}
{{- define "seedlog.settings" -}}
{{- $replicas := int .Values.replicas }}

{{- /* The defaults of values.yaml are dotted, and must yield to a nested name. */}}
{{- $defaults := dict "listener.security.protocol.map" "CLIENT:PLAINTEXT,NODE:PLAINTEXT,CONTROLLER:PLAINTEXT" "default.replication.factor" "3" "min.insync.replicas" "2" }}
{{- $settings := dict }}
{{- $given := dict }}
{{- range $name, $value := .Values.config }}
{{- $isDefault := and (hasKey $defaults $name) (eq (get $defaults $name) (toString $value)) }}
{{- include "seedlog.flatten" (dict "into" (ternary $settings $given $isDefault) "name" $name "value" $value) }}
{{- end }}
{{- range $name := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" }}
{{- if hasKey $given $name }}
{{- fail (printf "config cannot set %s, which the chart sets for each pod; see the values voters, external and extraListeners" $name) }}
{{- end }}
{{- end }}

{{- $voters := list }}
{{- range until (int .Values.voters) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $.Release.Name . (include "seedlog.domain" $)) }}
{{- end }}
{{- $_ := set $settings "controller.quorum.voters" (join "," $voters) }}
{{- $_ := set $settings "controller.listener.names" "CONTROLLER" }}
{{- $_ := set $settings "inter.broker.listener.name" "NODE" }}
{{- $_ := set $settings "seedlog.format.required" "false" }}
{{- $_ := set $settings "log.dirs" "/var/lib/seedlog/data" }}
{{- $_ := set $settings "seedlog.http.listener" ":9644" }}
{{- $_ := set $settings "config.providers" "secret" }}
{{- $_ := set $settings "config.providers.secret.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider" }}
{{- if lt $replicas 3 }}
{{- range list "default" "offsets.topic" "transaction.state.log" "share.coordinator.state.topic" }}
{{- $_ := set $settings (print . ".replication.factor") (toString $replicas) }}
{{- end }}
{{- range list "transaction.state.log" "share.coordinator.state.topic" }}
{{- $_ := set $settings (print . ".min.isr") (toString $replicas) }}
{{- end }}
{{- end }}
{{- if (.Values.tiering).url }}
{{- $_ := set $settings "remote.log.storage.system.enable" "true" }}
{{- range $name := list "url" "region" "endpoint" }}
{{- with get $.Values.tiering $name }}{{ $_ := set $settings (print "seedlog.remote.storage." $name) . }}{{ end }}
{{- end }}
{{- end }}
{{- range $name, $value := $given }}{{ $_ := set $settings $name $value }}{{ end }}

{{- if (.Values.external).enabled }}
{{- include "seedlog.secureExternal" (list $settings (.Values.external.protocol | default "")) }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{- /* Makes EXTERNAL as strict as CLIENT, unless it has settings of its own. Takes the settings and external.protocol. */}}
{{- define "seedlog.secureExternal" -}}
{{- $settings := first . }}
{{- $mapped := include "seedlog.protocol" (list $settings "EXTERNAL") }}
{{- if and $mapped (last .) (ne $mapped (last .)) }}
{{- fail "external.protocol differs from the protocol of EXTERNAL in listener.security.protocol.map" }}
{{- else if not $mapped }}
{{- $protocol := last . | default (include "seedlog.protocol" (list $settings "CLIENT")) }}
{{- if and (eq $protocol "PLAINTEXT") (not (last .)) }}
{{- fail "external.enabled would let anyone outside in: secure the CLIENT listener, or set external.protocol=PLAINTEXT" }}
{{- end }}
{{- $_ := set $settings "listener.security.protocol.map" (print (get $settings "listener.security.protocol.map") ",EXTERNAL:" $protocol) }}
{{- end }}
{{- range $name, $value := deepCopy $settings }}
{{- $twin := regexReplaceAll "(?i)^listener\\.name\\.client\\." $name "listener.name.external." }}
{{- if not (hasKey $settings $twin) }}{{ $_ := set $settings $twin $value }}{{ end }}
{{- end }}
{{- end }}

{{- /* The client properties of the nodes' own login to the NODE listener, as JSON. */}}
{{- define "seedlog.clientSettings" -}}
{{- $settings := include "seedlog.settings" . | fromJson }}
{{- $protocol := include "seedlog.protocol" (list $settings "NODE") | default "PLAINTEXT" }}
{{- $mechanism := get $settings "sasl.mechanism.inter.broker.protocol" }}
{{- $client := dict "security.protocol" $protocol }}
{{- $wanted := list }}
{{- if hasSuffix "SSL" $protocol }}
{{- $wanted = append $wanted "ssl\\.((key|keystore|truststore)\\..*|enabled\\.protocols|endpoint\\.identification\\.algorithm)" }}
{{- end }}
{{- if hasPrefix "SASL" $protocol }}
{{- $wanted = append $wanted "sasl\\.(jaas\\.config|oauthbearer\\.token\\.endpoint\\.url)" }}
{{- $_ := set $client "sasl.mechanism" $mechanism }}
{{- end }}
{{- range $prefix := list "" "listener.name.node." (print "listener.name.node." (lower $mechanism) ".") }}
{{- range $name, $value := $settings }}
{{- if and $wanted (regexMatch (printf "^%s(%s)$" (regexQuoteMeta $prefix) (join "|" $wanted)) $name) }}
{{- $_ := set $client (trimPrefix $prefix $name) $value }}
{{- end }}
{{- end }}
{{- end }}
{{- $given := dict }}
{{- include "seedlog.flatten" (dict "into" $given "name" "" "value" .Values.clientConfig) }}
{{- range $name, $value := $given }}{{ $_ := set $client $name $value }}{{ end }}
{{- if toJson $client | contains "${" }}
{{- range $name, $value := $settings }}
{{- if and (hasPrefix "config.providers" $name) (not (hasKey $client $name)) }}{{ $_ := set $client $name $value }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $client }}
{{- end }}

{{- /* Turns a JSON map into the text of a properties file. */}}
{{- define "seedlog.properties" -}}
{{- $lines := list }}
{{- range $name, $value := fromJson . }}
{{- $lines = append $lines (print $name "=" ($value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r")) }}
{{- end }}
{{- join "\n" $lines }}
{{- end }}

{{- /*
The files of /run/seedlog by name, as JSON. client.properties is for `kubectl exec`. restore.properties has pod 0's settings for
`seedlog recover`, whose copy of the history needs them after restore.enabled is removed.
*/}}
{{- define "seedlog.files" -}}
{{- $server := include "seedlog.properties" (include "seedlog.settings" .) }}
{{- $client := include "seedlog.properties" (include "seedlog.clientSettings" .) }}
{{- $host := printf "%s-0.%s" .Release.Name (include "seedlog.domain" .) }}
{{- $first := list "node.id=0" "process.roles=broker,controller" "listeners=CLIENT://:9092,NODE://:9094,CONTROLLER://:9093" }}
{{- $first = append $first (printf "advertised.listeners=CLIENT://%s:9092,NODE://%s:9094" $host $host) }}
{{- toJson (dict "server.properties" (print $server "\n") "client.properties" (print $client "\n") "restore.properties" (print $server "\n" (join "\n" $first) "\n")) }}
{{- end }}
