{{- if (.Values.ha).enabled }}
{{- include "tidemill.check" . }}
{{- $full := include "tidemill.fullname" . }}
{{- $secret := include "tidemill.haSecret" . }}
{{- if not .Values.ha.secret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret | quote }}
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
type: Opaque
{{- /* The passwords are generated once. The NATS password begins with a letter, or NATS would parse it as a number. */}}
{{- $old := lookup "v1" "Secret" .Release.Namespace $secret }}
data:
  {{- range list "nats" "bucket" }}
  {{ . }}: {{ if $old }}{{ index $old.data . }}{{ else }}{{ printf "p%s" (randAlphaNum 32) | b64enc }}{{ end }}
  {{- end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $full }}-nats
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
data:
  nats.conf: |
    {{- .Files.Get "files/nats.conf" | nindent 4 }}
{{- range $name := ternary (list "nats") (list "nats" "bucket") (ne .Values.store.url "") }}
{{- $of := get $.Values.ha $name }}
{{- $nats := eq $name "nats" }}
{{- $server := dict "image" $of.image }}
{{- if not $nats }}
{{- $server = include "tidemill.bucketServer" $ | fromJson }}
{{- end }}
{{- $seaweed := not (or $nats $server.minio) }}
{{- /* These pods have a different name label than the nodes, so that the nodes' services do not select them. */}}
{{- $selector := dict "app.kubernetes.io/name" (printf "%s-%s" (include "tidemill.name" $) $name) "app.kubernetes.io/instance" $.Release.Name | toYaml }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}-{{ $name }}
  labels:
    {{- include "tidemill.labels" $ | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - {name: clients, port: {{ ternary 4222 9000 $nats }}, targetPort: clients}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $full }}-{{ $name }}
  labels:
    {{- include "tidemill.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $name | quote }}
spec:
  serviceName: {{ $full }}-{{ $name }}
  replicas: {{ ternary 3 1 $nats }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $selector | nindent 8 }}
      {{- if $nats }}
      annotations:
        checksum/config: {{ $.Files.Get "files/nats.conf" | sha256sum | quote }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: {{ $name }}
          image: {{ $server.image | quote }}
          {{- if $nats }}
          args: [--config, /etc/nats/nats.conf]
          env:
            - name: NATS_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: NATS_CLIENTS, value: "0.0.0.0:4222"}
            - {name: NATS_CLUSTER, value: "0.0.0.0:6222"}
            - {name: NATS_MONITOR, value: "0.0.0.0:8222"}
            - {name: NATS_STORE, value: /data}
            - {name: NATS_MAX_STORE, value: {{ $of.maxStore | quote }}}
            - name: NATS_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: nats}}
            - name: NATS_ROUTES
              value: "[{{ include "tidemill.natsServers" (list $ "route:$(NATS_PASSWORD)@" 6222) }}]"
          ports:
            - {name: clients, containerPort: 4222}
            - {name: routes, containerPort: 6222}
            - {name: monitor, containerPort: 8222}
          # A server has started once its replicas have caught up. Only then does an update go on to the next server.
          startupProbe:
            httpGet: {path: /healthz, port: monitor}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: "/healthz?js-enabled-only=true", port: monitor}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/healthz?js-server-only=true", port: monitor}
            timeoutSeconds: 5
          {{- else if $seaweed }}
          command:
            - sh
            - -c
            - |
              {{- $.Files.Get "files/bucket.sh" | nindent 14 }}
          env:
            - {name: BUCKET_DIR, value: /data}
            - {name: BUCKET_LISTEN, value: "0.0.0.0:9000"}
            - {name: AWS_ACCESS_KEY_ID, value: tidemill}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: bucket}}
          ports:
            - {name: clients, containerPort: 9000}
          startupProbe:
            httpGet: {path: /healthz, port: clients}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: clients}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /healthz, port: clients}
            timeoutSeconds: 5
          {{- else }}
          {{- /* Do not change MinIO's pod: it would restart, and its image may no longer be available. */}}
          # Each folder below /data/buckets is a bucket.
          command: [sh, -c, "mkdir -p /data/buckets/models && exec minio server /data/buckets --address :9000 --certs-dir /data/certs"]
          env:
            - {name: MINIO_BROWSER, value: "off"}
            - {name: MINIO_UPDATE, value: "off"}
            - {name: MINIO_ROOT_USER, value: tidemill}
            - name: MINIO_ROOT_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: bucket}}
          ports:
            - {name: clients, containerPort: 9000}
          startupProbe:
            httpGet: {path: /minio/health/live, port: clients}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /minio/health/live, port: clients}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /minio/health/ready, port: clients}
            timeoutSeconds: 5
          {{- end }}
          {{- with $of.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if $nats }}
            - {name: config, mountPath: /etc/nats, readOnly: true}
            {{- else if $seaweed }}
            - {name: tmp, mountPath: /tmp}
            {{- end }}
      {{- if $seaweed }}
      volumes:
        - name: tmp
          emptyDir: {}
      {{- else if $nats }}
      volumes:
        - name: config
          configMap: {name: {{ $full }}-nats}
      {{- with $.Values.ha.spreadBy }}
      # Spread the servers out. If two failed together, the third would have no majority.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ . }}
              labelSelector:
                matchLabels:
                  {{- $selector | nindent 18 }}
      {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $of.storage.class }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $of.storage.size }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $full }}-{{ $name }}
  labels:
    {{- include "tidemill.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
{{- /* The bucket always has a policy, because SeaweedFS's port 19000 lets anyone add an administrator. */}}
{{- if or $.Values.networkPolicy.enabled (not $nats) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $full }}-{{ $name }}
  labels:
    {{- include "tidemill.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if $.Values.networkPolicy.enabled }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "tidemill.selector" $ | nindent 14 }}
        - podSelector:
            matchLabels:
              {{- $selector | nindent 14 }}
      {{- if not $nats }}
      ports:
        - {port: 9000}
      {{- end }}
    {{- else }}
    - ports:
        - {port: 9000}
    {{- end }}
    {{- if and $nats $.Values.networkPolicy.producers }}
    - from:
        {{- toYaml $.Values.networkPolicy.producers | nindent 8 }}
      ports:
        - {port: 4222}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
