{{- include "tidemill.check" . -}}
{{- $full := include "tidemill.fullname" . -}}
{{- $service := printf "%s-nodes" $full -}}
{{- $ha := (.Values.ha).enabled -}}
{{- $ownBucket := and $ha (not .Values.store.url) -}}
{{- $access := include "tidemill.hasAccess" . -}}
{{- $installed := include "tidemill.installed" . | fromJson -}}
{{- range $name, $node := include "tidemill.nodes" . | fromJson }}
{{- $tls := $node.tlsSecret | default $.Values.tls.secret }}
{{- $scaled := dig "autoscaling" "enabled" false $node }}
{{- $serves := has "serving" $node.roles }}
{{- /* A pod with durable data, or with a lasting volume, needs no scratch volume. */}}
{{- $lasts := or (dig "storage" "size" "" $node) (has "stream" $node.roles) (has "store" $node.roles) }}
{{- $scratch := ternary dict ($node.scratch | default dict) (not (empty $lasts)) }}
{{- $resources := $node.resources | default dict }}
{{- if and $scratch.size (not $scratch.class) }}
{{- $resources = merge (deepCopy $resources) (dict "requests" (dict "ephemeral-storage" $scratch.size)) }}
{{- end }}
{{- $kerasGPU := and (eq ($.Values.keras | default "") "cuda") (has "worker" $node.roles) }}
{{- /* A worker may ask for its GPU by another name, such as that of a MIG instance. */}}
{{- if and $kerasGPU (not (contains "nvidia.com/" (toJson $resources))) }}
{{- $resources = merge (deepCopy $resources) (dict "limits" (dict "nvidia.com/gpu" 1)) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $full }}-{{ $name }}
  labels:
    {{- include "tidemill.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $name | quote }}
spec:
  serviceName: {{ $service }}
  {{- if not $scaled }}
  replicas: {{ int $node.replicas }}
  {{- else }}
  {{- /* The installed replica count is repeated, because Kubernetes resets it to 1 if the field is removed. */}}
  {{- with get $installed (printf "%s-%s" $full $name) }}
  replicas: {{ int .spec.replicas }}
  {{- end }}
  {{- end }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "tidemill.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $name | quote }}
  template:
    metadata:
      labels:
        {{- include "tidemill.labels" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $name | quote }}
        {{- range $node.roles }}
        tidemill/{{ . }}: "true"
        {{- end }}
      annotations:
        {{- if not $tls }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "8501"
        {{- end }}
        {{- with $node.annotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $full | quote }}
      {{- with $node.runtimeClassName }}
      runtimeClassName: {{ . | quote }}
      {{- end }}
      automountServiceAccountToken: {{ ne (len $.Values.serviceAccount.annotations) 0 }}
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      # This must exceed the sum of --drain-timeout and --serve-grace.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: tidemill
          image: {{ include "tidemill.image" (list $ $kerasGPU) | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - start
            - --role={{ join "," $node.roles }}
            - --id=$(POD_NAME)
            - --data-dir=/data
            - --listen=0.0.0.0
            {{- if $tls }}
            # The node's certificate must cover this name.
            - --advertise=$(POD_NAME).{{ $service }}.{{ $.Release.Namespace }}.svc
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            - --tls-ca=/tls/ca.crt
            {{- if and $serves $.Values.tls.openPredictions }}
            - --open-predictions
            {{- end }}
            {{- else }}
            - --advertise=$(POD_IP)
            - --insecure
            {{- end }}
            - --join={{ $service }}.{{ $.Release.Namespace }}.svc:7946
            - --log-format=json
            {{- if $access }}
            - --access=/access/access.jsonl
            {{- end }}
            {{- with $.Values.nats.url }}
            - --stream={{ . }}
            {{- end }}
            {{- if $ha }}
            - --stream={{ include "tidemill.natsServers" (list $ "" 4222) }}
            - --stream-replicas=3
            - --max-store={{ $.Values.ha.nats.maxStore | replace "B" "iB" }}
            - --stream-user=tidemill
            - --stream-password-file=/nats/password
            {{- end }}
            {{- if $ownBucket }}
            - --store=s3://models?endpoint=http://{{ $full }}-bucket.{{ $.Release.Namespace }}.svc:9000
            {{- end }}
            {{- if $.Values.nats.credsSecret }}
            - --stream-creds=/nats/user.creds
            {{- end }}
            {{- /* A file: store is passed only to the node with role stream. A bucket is passed to all nodes. */}}
            {{- if and $.Values.store.url (or (has "stream" $node.roles) (not (hasPrefix "file:" $.Values.store.url))) }}
            - --store={{ $.Values.store.url }}
            {{- end }}
            {{- with $.Values.kafka.registry }}
            - --registry={{ . }}
            {{- end }}
            {{- with $scratch.size }}
            - --max-disk={{ . }}B
            {{- end }}
            {{- if $kerasGPU }}
            - --device=cuda
            {{- end }}
            {{- range $node.args }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: TIDEMILL_GOSSIP_KEY
              valueFrom: {secretKeyRef: {name: {{ include "tidemill.gossipSecret" $ | quote }}, key: key}}
            {{- if $ownBucket }}
            - {name: AWS_ACCESS_KEY_ID, value: tidemill}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: {{ include "tidemill.haSecret" $ | quote }}, key: bucket}}
            {{- end }}
            {{- $reserved := concat (list "POD_NAME" "POD_IP" "TIDEMILL_GOSSIP_KEY") (ternary (list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY") list (not (empty $ownBucket))) }}
            {{- $env := concat ($.Values.env | default list) ($node.env | default list) }}
            {{- /* If a variable is set twice, the last entry wins and keeps its position, because $(NAME) refers only to earlier variables. */}}
            {{- $last := dict }}
            {{- range $i, $var := $env }}
            {{- if has $var.name $reserved }}
            {{- fail (printf "env or nodes.%s.env sets %s, which the chart sets itself: remove it" $name $var.name) }}
            {{- end }}
            {{- $_ := set $last $var.name $i }}
            {{- end }}
            {{- range $i, $var := $env }}
            {{- if eq $i (get $last $var.name) }}
            - {{ toJson $var }}
            {{- end }}
            {{- end }}
          {{- with $.Values.store.secret }}
          envFrom:
            - secretRef: {name: {{ . | quote }}}
          {{- end }}
          ports:
            - {name: http, containerPort: 8501}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: rpc, containerPort: 7947}
            {{- if $serves }}
            - {name: grpc, containerPort: 8500}
            {{- end }}
            {{- if has "stream" $node.roles }}
            - {name: stream, containerPort: 4222}
            {{- end }}
          startupProbe:
            httpGet: {path: /v2/health/live, port: http, scheme: {{ ternary "HTTPS" "HTTP" (ne $tls "") }}}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /v2/health/live, port: http, scheme: {{ ternary "HTTPS" "HTTP" (ne $tls "") }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /v2/health/ready, port: http, scheme: {{ ternary "HTTPS" "HTTP" (ne $tls "") }}}
            periodSeconds: 2
            timeoutSeconds: 2
          {{- with $resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            {{- if $tls }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if $access }}
            - {name: access, mountPath: /access, readOnly: true}
            {{- end }}
            {{- if or $.Values.nats.credsSecret $ha }}
            - {name: nats, mountPath: /nats, readOnly: true}
            {{- end }}
            {{- if $.Values.kafka.secret }}
            - {name: kafka, mountPath: /etc/kafka, readOnly: true}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if and $scratch.size $scratch.class }}
        - name: data
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                storageClassName: {{ $scratch.class | quote }}
                resources:
                  requests:
                    storage: {{ $scratch.size }}
        {{- else if not (dig "storage" "size" "" $node) }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ $tls | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if $access }}
        - name: access
          secret: {secretName: {{ $full }}-access, defaultMode: 0440}
        {{- end }}
        {{- with $.Values.nats.credsSecret }}
        - name: nats
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if $ha }}
        - name: nats
          secret: {secretName: {{ include "tidemill.haSecret" $ | quote }}, defaultMode: 0440, items: [{key: nats, path: password}]}
        {{- end }}
        {{- with $.Values.kafka.secret }}
        - name: kafka
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
      {{- with $node.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $node.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $node.affinity }}
      affinity:
        {{- toYaml $node.affinity | nindent 8 }}
      {{- else }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "tidemill.selector" $ | nindent 14 }}
              app.kubernetes.io/component: {{ $name | quote }}
      {{- end }}
  {{- if dig "storage" "size" "" $node }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $node.storage.class }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $node.storage.size }}
  {{- end }}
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
      {{- include "tidemill.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $name | quote }}
{{- if $scaled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $full }}-{{ $name }}
  labels:
    {{- include "tidemill.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $full }}-{{ $name }}}
  minReplicas: {{ int $node.autoscaling.min }}
  maxReplicas: {{ int $node.autoscaling.max }}
  metrics:
    {{- with $node.autoscaling.cpu }}
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ int . }}}
    {{- end }}
    {{- with $node.autoscaling.metric }}
    - type: External
      external:
        metric:
          name: {{ . | quote }}
          {{- if eq . "tidemill_trainer_worker_lag_rows" }}
          # Other releases in the namespace have the same metric.
          selector:
            matchLabels:
              app_kubernetes_io_instance: {{ $.Release.Name | quote }}
          {{- end }}
        target: {type: AverageValue, averageValue: {{ $node.autoscaling.target | quote }}}
    {{- end }}
  behavior:
    # Scale down slowly, because every change moves partitions and requests.
    scaleDown:
      stabilizationWindowSeconds: 600
      policies:
        - {type: Pods, value: 1, periodSeconds: 60}
{{- end }}
{{- end }}
