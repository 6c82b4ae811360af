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
      containers:
        - name: seedlog
          image: {{ required "set image to one built from node/deploy/Dockerfile" .Values.image | quote }}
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
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: HOST
              value: {{ .Release.Name }}-$(NODE_ID).{{ include "seedlog.domain" . }}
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
