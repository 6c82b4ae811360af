apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "seedlog.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicas }}
  # The first start needs every voter.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "seedlog.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "seedlog.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "seedlog.properties" . | sha256sum | quote }}
    spec:
      {{- with include "seedlog.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "seedlog.labels" . | nindent 14 }}
      {{- if (.Values.restore).enabled }}
      {{- if not (include "seedlog.properties" . | contains "seedlog.remote.storage.url=") }}
      {{- fail "restore.enabled needs tiering.url" }}
      {{- end }}
      {{- $ids := until (int .Values.replicas) }}
      # In the broker's container, the liveness probe would end a long restore.
      initContainers:
        - name: restore
          {{- include "seedlog.container" . | nindent 10 }}
          command:
            - bash
            - -c
            - |
              {{- .Files.Get "restore.bash" | trim | nindent 14 }}
            - restore
            - {{ get .Values.config "log.dirs" | default "/var/lib/seedlog/data" | quote }}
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
              if [ "$NODE_ID" -lt {{ int .Values.voters }} ]; then
                roles=$roles,controller
                listeners=$listeners,CONTROLLER://:9093
              fi
              exec seedlog start --config /run/seedlog/server.properties \
                --override "node.id=$NODE_ID" --override "process.roles=$roles" --override "listeners=$listeners" \
                --override "advertised.listeners=CLIENT://$HOST:9092,NODE://$HOST:9094"
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: node, containerPort: 9094}
            - {name: http, containerPort: 9644}
          livenessProbe:
            httpGet: {path: /health, port: http}
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /in-sync, port: http}
            timeoutSeconds: 6
            periodSeconds: 2
      volumes:
        - name: config
          configMap:
            name: {{ .Release.Name | quote }}
        {{- with .Values.secretName }}
        - name: secret
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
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
            storage: {{ .Values.storage.size }}
