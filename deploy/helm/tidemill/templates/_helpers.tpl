{{- define "tidemill.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 30 | trimSuffix "-" -}}
{{- end -}}

{{- /* The prefix of resource names. It is truncated so that pod names stay within the length limit. A release's name may contain
dots and begin with a digit. A Service's name may not, unless the cluster has already accepted it. */ -}}
{{- define "tidemill.fullname" -}}
{{- $name := include "tidemill.name" . -}}
{{- $full := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- $full = $full | replace "." "-" | trunc 35 | trimAll "-" -}}
{{- if and (regexMatch "^[0-9]" $full) (not (lookup "v1" "Service" .Release.Namespace $full)) -}}
{{- $full = printf "t%s" $full | trunc 35 | trimAll "-" -}}
{{- end -}}
{{- $full -}}
{{- end -}}

{{- define "tidemill.selector" -}}
app.kubernetes.io/name: {{ include "tidemill.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- /* The image of a node. The arguments are the root, and whether the node trains Keras jobs on a GPU. */ -}}
{{- define "tidemill.image" -}}
{{- $root := first . -}}
{{- $image := $root.Values.image -}}
{{- $variant := ternary "-keras-cuda" (ternary "" "-keras" (empty $root.Values.keras)) (last .) -}}
{{- $image.repository -}}
{{- if or $image.tag (not $image.digest) -}}
{{- $parts := $image.tag | default $root.Chart.AppVersion | splitList "@" -}}
:{{ prepend (rest $parts) (print (first $parts) $variant) | join "@" -}}
{{- end -}}
{{- with $image.digest }}@{{ . }}{{ end -}}
{{- end -}}

{{- /* The image's tag as a label value: no digest, at most 63 characters, a letter or digit at each end. */ -}}
{{- define "tidemill.version" -}}
{{- .Values.image.tag | default .Chart.AppVersion | splitList "@" | first | trunc 63 | trimAll "-_." -}}
{{- end -}}

{{- define "tidemill.labels" -}}
{{ include "tidemill.selector" . }}
app.kubernetes.io/version: {{ include "tidemill.version" . | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "tidemill.gossipSecret" -}}
{{- .Values.gossip.secret | default (printf "%s-gossip" (include "tidemill.fullname" .)) -}}
{{- end -}}

{{- define "tidemill.haSecret" -}}
{{- .Values.ha.secret | default (printf "%s-ha" (include "tidemill.fullname" .)) -}}
{{- end -}}

{{- /* The URLs of the chart's three NATS servers. Arguments: the root context, the text before each host, the port. */ -}}
{{- define "tidemill.natsServers" -}}
{{- $root := first . -}}
{{- $set := printf "%s-nats" (include "tidemill.fullname" $root) -}}
{{- range $i := until 3 -}}
{{- if $i }},{{ end }}nats://{{ index $ 1 }}{{ $set }}-{{ $i }}.{{ $set }}.{{ $root.Release.Namespace }}.svc:{{ index $ 2 -}}
{{- end -}}
{{- end -}}

{{- /* The entries of "nodes" that have pods, as a map. With ha.enabled no pod has role stream. */ -}}
{{- define "tidemill.nodes" -}}
{{- $out := dict -}}
{{- range $name, $node := .Values.nodes -}}
{{- if $node -}}
{{- if ($.Values.ha).enabled -}}
{{- $node = set (deepCopy $node) "roles" (without $node.roles "stream") -}}
{{- end -}}
{{- if and $node.roles (or (gt (int $node.replicas) 0) (dig "autoscaling" "enabled" false $node)) -}}
{{- $_ := set $out $name $node -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $out -}}
{{- end -}}

{{- /* Refuses values that would fail later. After helm upgrade --reuse-values, keys that the installed chart lacked are absent. */ -}}
{{- define "tidemill.check" -}}
{{- if and .Values.image.digest (contains "@" .Values.image.tag) -}}
{{- fail "image.tag and image.digest both have a digest: remove the one in image.tag" -}}
{{- end -}}
{{- if and (.Values.ha).enabled (not (and .Values.ha.nats .Values.ha.bucket)) -}}
{{- fail "ha.enabled needs the defaults of ha.nats and ha.bucket: upgrade with --reset-then-reuse-values instead of --reuse-values" -}}
{{- end -}}
{{- $streams := 0 -}}
{{- range $name, $node := include "tidemill.nodes" . | fromJson -}}
{{- if has "stream" $node.roles -}}
{{- $streams = add $streams (int $node.replicas) -}}
{{- if dig "autoscaling" "enabled" false $node -}}
{{- fail (printf "nodes.%s has role stream and cannot be scaled: its volume is the cluster's" $name) -}}
{{- end -}}
{{- if not (dig "storage" "size" "" $node) -}}
{{- if not (and $.Values.nats.url $.Values.store.url) -}}
{{- fail (printf "nodes.%s has role stream and no storage.size: its rows and models would end with the pod" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with $node.autoscaling -}}
{{- if and .enabled (not (and .min (le (int .min) (int .max)))) -}}
{{- fail (printf "nodes.%s.autoscaling needs min and max, with min at most max" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- /* With rows in an external NATS cluster and models in a bucket, no pod needs the role stream. */ -}}
{{- $bucket := and .Values.store.url (not (hasPrefix "file:" .Values.store.url)) -}}
{{- if (.Values.ha).enabled -}}
{{- if or .Values.nats.url .Values.nats.credsSecret -}}
{{- fail "ha.enabled starts NATS servers, and nats.url or nats.credsSecret is for your own: set one or the other" -}}
{{- end -}}
{{- if and .Values.store.url (not $bucket) -}}
{{- fail "ha.enabled needs a bucket, and store.url is a directory of one pod: name a bucket, or leave store.url empty" -}}
{{- end -}}
{{- if or (hasKey .Values.nodes "nats") (hasKey .Values.nodes "bucket") -}}
{{- fail "ha.enabled uses the names nats and bucket for its own pods: rename that entry of nodes" -}}
{{- end -}}
{{- else if not (or (eq (int $streams) 1) (and (eq (int $streams) 0) .Values.nats.url $bucket)) -}}
{{- fail (printf "%d pods have role stream; exactly one does, and for a stream on several machines set ha.enabled or nats.url" (int $streams)) -}}
{{- end -}}
{{- include "tidemill.checkAccess" . -}}
{{- include "tidemill.checkOffline" . -}}
{{- include "tidemill.checkUpgrade" . -}}
{{- end -}}
