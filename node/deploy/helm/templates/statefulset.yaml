{{- include "seedlog.checkValues" . }}
{{- include "seedlog.checkUpgrade" . }}
{{- $settings := include "seedlog.settings" . }}
{{- $selector := dict "matchLabels" (include "seedlog.labels" . | fromYaml) }}
{{- $external := include "seedlog.external" . | fromJson }}
{{- $rackLabel := include "seedlog.rackLabel" . }}
{{- $grace := .Values.terminationGracePeriodSeconds | default 86400 | int -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  {{- include "seedlog.metadata" (list .) | nindent 2 }}
spec:
  # An existing StatefulSet cannot change serviceName, podManagementPolicy, selector or volumeClaimTemplates.
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ int .Values.replicas }}
  # The first start needs every voter.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  {{- if eq ((.Values.updateStrategy).type | default "") "OnDelete" }}
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else }}
  # With a partition, a deleted pod comes back with the new values even if the rollout has not reached it.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: {{ ((.Values.updateStrategy).rollingUpdate).partition | int }}}}
  {{- end }}
  selector: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ include "seedlog.strings" (list $selector.matchLabels .Values.podLabels .Values.commonLabels) }}
      {{- $own := dict "kubectl.kubernetes.io/default-container" "seedlog" }}
      annotations: {{ include "seedlog.strings" (list $own .Values.podAnnotations .Values.commonAnnotations) }}
    spec:
      {{- with include "seedlog.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $grace }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      {{- $security := dict "runAsNonRoot" true "runAsUser" 10001 "fsGroup" 10001 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
      securityContext: {{ include "seedlog.overridden" (list $security .Values.podSecurityContext) }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ include "seedlog.strings" (list .) }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      # Preferences only. A requirement also counts nodes that are full, or that cannot mount the pod's volume.
      {{- $apart := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector) }}
      {{- $affinity := dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
      affinity: {{ include "seedlog.overridden" (list $affinity .Values.affinity) }}
      topologySpreadConstraints:
        {{- range .Values.topologySpreadConstraints }}
        - {{ toJson (merge (deepCopy .) (hasKey . "labelSelector" | ternary dict (dict "labelSelector" $selector))) }}
        {{- else }}
        {{- range list "kubernetes.io/hostname" $rackLabel | compact | uniq }}
        - {topologyKey: {{ quote . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, nodeTaintsPolicy: Honor, labelSelector: {{ toJson $selector }}}
        {{- end }}
        {{- end }}
      initContainers:
        # With a shared ConfigMap, a bad value would also reach the pods that a rollout has spared, when their containers restart.
        - name: config
          {{- include "seedlog.container" . | nindent 10 }}
          command:
            - sh
            - -ec
            - 'while [ $# -gt 0 ]; do printf %s "$2" >"/run/seedlog/$1"; shift 2; done'
            - write-files
            {{- range $name, $text := include "seedlog.files" . | fromJson }}
            - {{ $name }}
            {{- /* Kubernetes expands $(NAME), and turns $$ into $. */}}
            - {{ replace "$" "$$" $text | toJson }}
            {{- end }}
        {{- if $rackLabel }}
        - name: rack
          {{- include "seedlog.container" . | nindent 10 }}
            - {name: account, mountPath: /run/account, readOnly: true}
          command:
            {{- include "seedlog.script" (list . "read-rack") | nindent 12 }}
            - {{ quote $rackLabel }}
            - /run/rack/name
        {{- end }}
        - name: dns
          {{- include "seedlog.container" . | nindent 10 }}
          command:
            {{- include "seedlog.script" (list . "await-dns") | nindent 12 }}
            {{- /* While the only voter is away, the whole cluster waits for it. */}}
            - {{ eq (int .Values.voters) 1 | ternary 0 (hasKey .Values "dnsCacheSeconds" | ternary .Values.dnsCacheSeconds 30) | int | quote }}
        {{- if (.Values.restore).enabled }}
        {{- $ids := until (int .Values.replicas) }}
        # In the broker's container, the liveness probe would end a long restore.
        - name: restore
          {{- include "seedlog.container" . | nindent 10 }}
          command:
            {{- include "seedlog.script" (list . "restore") | nindent 12 }}
            - {{ get (fromJson $settings) "log.dirs" | quote }}
            - "{{ range rest $ids }} {{ $.Release.Name }}-{{ . }}.{{ include "seedlog.domain" $ }}{{ end }}"
            - seedlog
            - recover
            - --from-remote=/run/seedlog/restore.properties
            - --brokers={{ join "," $ids }}
            {{- with .Values.restore.clusterId }}
            - {{ print "--cluster-id=" . | quote }}
            {{- end }}
            - --accept-data-loss
            - --no-copy
        {{- end }}
      containers:
        - name: seedlog
          {{- include "seedlog.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              roles=broker
              listeners=CLIENT://:9092,NODE://:9094
              advertised=CLIENT://$HOST:9092,NODE://$HOST:9094
              if [ "$NODE_ID" -lt {{ int .Values.voters }} ]; then
                roles=$roles,controller
                listeners=$listeners,CONTROLLER://:9093
              fi
              {{- with $external }}
              case $CHART_NODE_IP in *:*) CHART_NODE_IP=[$CHART_NODE_IP] ;; esac
              listeners=$listeners,EXTERNAL://:9095
              advertised=$advertised,EXTERNAL://{{ .host | default "$CHART_NODE_IP" | replace "{id}" "${NODE_ID}" }}:$(({{ int .port }} + NODE_ID))
              {{- end }}
              {{- range $name, $port := .Values.extraListeners }}
              listeners=$listeners,{{ $name }}://:{{ int $port }}
              advertised=$advertised,{{ $name }}://$HOST:{{ int $port }}
              {{- end }}
              exec seedlog start --config /run/seedlog/server.properties \
                --override "node.id=$NODE_ID" --override "process.roles=$roles" --override "listeners=$listeners" \
                --override "advertised.listeners=$advertised"{{ if $rackLabel }} --override "broker.rack=$(cat /run/rack/name)"{{ end }}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: node, containerPort: 9094}
            {{- if $external }}
            - {name: external, containerPort: 9095}
            {{- end }}
            - {name: http, containerPort: 9644}
          livenessProbe:
            httpGet: {path: /health, port: http}
            timeoutSeconds: 6
            failureThreshold: 6
            # A node that hangs does not get the pod's long grace period.
            terminationGracePeriodSeconds: 60
          readinessProbe:
            httpGet: {path: /in-sync, port: http}
            timeoutSeconds: 6
            periodSeconds: 2
          # No rollout consults the disruption budget, so each pod decides for itself when to stop.
          lifecycle:
            preStop:
              exec:
                command:
                  {{- include "seedlog.script" (list . "before-stop") | nindent 18 }}
                  - {{ max 0 (sub $grace 120) | quote }}
                  - {{ quote .Values.clusterDomain }}
      volumes:
        - {name: config, emptyDir: {}}
        {{- with .Values.secretName }}
        - name: secret
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
        {{- end }}
        {{- if $rackLabel }}
        - {name: rack, emptyDir: {}}
        # Only the init container `rack` gets the token.
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "seedlog.text" .Values.storage.size | quote }}
