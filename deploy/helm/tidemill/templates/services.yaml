{{- $full := include "tidemill.fullname" . -}}
# A DNS name for each pod, and one for all pods as gossip seeds. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}-nodes
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "tidemill.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7946, targetPort: gossip}
    - {name: rpc, port: 7947, targetPort: rpc}
---
# The service for commands (--server {{ $full }}-admin:7947) and for events over HTTP. With certificates, serving replicas may not append.
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}-admin
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "tidemill.selector" . | nindent 4 }}
    tidemill/trainer: "true"
  ports:
    - {name: rpc, port: 7947, targetPort: rpc}
    - {name: http, port: 8501, targetPort: http}
---
# The service for predictions. gRPC keeps connections open, so clients that balance their own load should use the pods' names.
apiVersion: v1
kind: Service
metadata:
  name: {{ $full | quote }}
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "tidemill.selector" . | nindent 4 }}
    tidemill/serving: "true"
  ports:
    - {name: grpc, port: 8500, targetPort: grpc}
    - {name: http, port: 8501, targetPort: http}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $full | quote }}
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- if not .Values.gossip.secret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tidemill.gossipSecret" . | quote }}
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
type: Opaque
{{- /* The key is generated once, because nodes with different keys cannot gossip with each other. */}}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "tidemill.gossipSecret" .) }}
data:
  key: {{ if $old }}{{ index $old.data "key" }}{{ else }}{{ randBytes 32 | b64enc }}{{ end }}
{{- end }}
{{- if include "tidemill.hasAccess" . }}
---
# Nodes reload this file, so a change restarts no pod.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $full }}-access
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
type: Opaque
data:
  access.jsonl: {{ include "tidemill.accessFile" . | b64enc }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# Any pod in the cluster may request predictions. The ports between nodes are open only to this release's pods and to producers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $full | quote }}
  labels:
    {{- include "tidemill.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tidemill.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 8500}
        - {port: 8501}
    - from:
        - podSelector:
            matchLabels:
              {{- include "tidemill.selector" . | nindent 14 }}
    {{- with .Values.networkPolicy.producers }}
    # Commands use the RPC port. Rows go to the stream, or to the RPC port if the certificate has rights.
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - {port: 7947}
        - {port: 4222}
    {{- end }}
{{- end }}
