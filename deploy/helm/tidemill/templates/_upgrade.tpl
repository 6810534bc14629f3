{{- /* These templates compare the values with the release that is installed. "lookup" finds nothing under helm template. */ -}}

{{- /* The installed StatefulSets of this release, as a map by name. */ -}}
{{- define "tidemill.installed" -}}
{{- $out := dict -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (hasPrefix (printf "%s-" $.Chart.Name) (get $labels "helm.sh/chart")) -}}
{{- $_ := set $out .metadata.name . -}}
{{- end -}}
{{- end -}}
{{- toJson $out -}}
{{- end -}}

{{- /* The bucket's server as {image, minio}. An installed MinIO stays, because SeaweedFS cannot read its volume. */ -}}
{{- define "tidemill.bucketServer" -}}
{{- $name := printf "%s-bucket" (include "tidemill.fullname" .) -}}
{{- $image := .Values.ha.bucket.image | default "" -}}
{{- $minio := contains "minio" $image -}}
{{- /* While a volume is being enlarged, the pod exists without its StatefulSet. */ -}}
{{- $pod := dig "spec" "template" "" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- $pod = $pod | default (lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name)) -}}
{{- if $pod -}}
{{- $container := first $pod.spec.containers -}}
{{- $minio = contains "MINIO_ROOT_USER" (toJson $container.env) -}}
{{- if contains (ternary "seaweedfs" "minio" $minio) $image -}}
{{- fail (printf "ha.bucket.image is %s, but %s runs %s, and neither server reads the other's volume: leave ha.bucket.image empty. If the volume is the other server's, run \"kubectl delete statefulset -n %s %s\" first" $image $name $container.image .Release.Namespace $name) -}}
{{- end -}}
{{- if $minio -}}
{{- $image = $image | default $container.image -}}
{{- end -}}
{{- end -}}
{{- toJson (dict "image" ($image | default "chrislusf/seaweedfs:4.18") "minio" $minio) -}}
{{- end -}}

{{- /* Without access to the cluster, each rendering would generate new secrets, and could replace MinIO. */ -}}
{{- define "tidemill.checkOffline" -}}
{{- if not (or .Values.freshInstall (lookup "apps/v1" "StatefulSet" .Release.Namespace "")) -}}
{{- $missing := list -}}
{{- if not .Values.gossip.secret -}}
{{- $missing = append $missing "gossip.secret" -}}
{{- end -}}
{{- if (.Values.ha).enabled -}}
{{- if not .Values.ha.secret -}}
{{- $missing = append $missing "ha.secret" -}}
{{- end -}}
{{- if not (or .Values.store.url .Values.ha.bucket.image) -}}
{{- $missing = append $missing "ha.bucket.image" -}}
{{- end -}}
{{- end -}}
{{- if $missing -}}
{{- fail (printf "helm template and --dry-run=client cannot read the installed release, so its secrets or its bucket server would be replaced: set %s (see \"GitOps\" in the chart's README). To render a new installation once, with random secrets, set freshInstall=true" (join ", " $missing)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* A Kubernetes quantity in bytes. The API server rewrites 1.5Gi as 1536Mi. */ -}}
{{- define "tidemill.bytes" -}}
{{- $unit := regexFind "[A-Za-z]+$" . -}}
{{- $factors := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{- printf "%.0f" (mulf (trimSuffix $unit .) (get $factors $unit | default 1)) -}}
{{- end -}}

{{- /* Refuses an upgrade that would leave rows or models behind, or that Kubernetes would reject after half of it is applied. */ -}}
{{- define "tidemill.checkUpgrade" -}}
{{- $full := include "tidemill.fullname" . -}}
{{- $ha := (.Values.ha).enabled | default false -}}
{{- $installed := include "tidemill.installed" . | fromJson -}}

{{- /* The StatefulSets after the upgrade, and the flags that name an external stream or store. */ -}}
{{- $wanted := dict -}}
{{- $flags := list -}}
{{- range $name, $node := include "tidemill.nodes" . | fromJson -}}
{{- $_ := set $wanted (printf "%s-%s" $full $name) (dict "key" (printf "nodes.%s" $name) "storage" $node.storage "roles" $node.roles) -}}
{{- $flags = concat $flags ($node.args | default list) -}}
{{- end -}}
{{- if $ha -}}
{{- range $name := ternary (list "nats" "bucket") (list "nats") (not .Values.store.url) -}}
{{- $_ := set $wanted (printf "%s-%s" $full $name) (dict "key" (printf "ha.%s" $name) "storage" (get $.Values.ha $name).storage "roles" (list $name)) -}}
{{- end -}}
{{- end -}}
{{- $oldFlags := list -}}
{{- range $installed -}}
{{- $oldFlags = concat $oldFlags ((first .spec.template.spec.containers).args | default list) -}}
{{- end -}}
{{- $had := dict -}}
{{- $has := dict "stream" (or $ha .Values.nats.url) "store" (or $ha .Values.store.url) -}}
{{- range list "stream" "store" -}}
{{- $flag := printf "\"--%s[=\"]" . -}}
{{- $_ := set $had . (regexMatch $flag (toJson $oldFlags)) -}}
{{- $_ := set $has . (not (empty (or (get $has .) (regexMatch $flag (toJson $flags))))) -}}
{{- end -}}
{{- $remedy := "An upgrade moves no data: keep the installed settings, or back up, upgrade with abandonData=true and restore (see \"Upgrades\" in the chart's README)" -}}

{{- range $name, $set := $installed -}}
{{- $new := get $wanted $name | default dict -}}
{{- $pod := $set.spec.template -}}
{{- $claim := first ($set.spec.volumeClaimTemplates | default list) -}}
{{- if and $claim (not $.Values.abandonData) -}}
{{- $holds := dict
  "stream" (and (hasKey $pod.metadata.labels "tidemill/stream") (not (and $had.stream $had.store)))
  "store" (hasKey $pod.metadata.labels "tidemill/store")
  "nats" (eq (first $pod.spec.containers).name "nats")
  "bucket" (eq (first $pod.spec.containers).name "bucket") -}}
{{- range $role, $held := $holds -}}
{{- if and $held (not (has $role ($new.roles | default list))) -}}
{{- fail (printf "this upgrade would drop the %s of StatefulSet %s, whose volume holds the cluster's data. %s" (ternary "NATS servers" $role (eq $role "nats")) $name $remedy) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if $new -}}
{{- $storage := $new.storage | default dict -}}
{{- $oldSize := dig "spec" "resources" "requests" "storage" "" ($claim | default dict) -}}
{{- $oldClass := dig "spec" "storageClassName" "" ($claim | default dict) -}}
{{- $size := $storage.size | default "" -}}
{{- if ne (include "tidemill.bytes" ($oldSize | default "0")) (include "tidemill.bytes" ($size | default "0")) -}}
{{- fail (printf "%s.storage.size is %q, but StatefulSet %s was installed with %q, and Kubernetes cannot change its volumes. Keep the installed size, or enlarge each PersistentVolumeClaim data-%s-N, run \"kubectl delete statefulset -n %s %s --cascade=orphan\" and upgrade again" $new.key $size $name $oldSize $name $.Release.Namespace $name) -}}
{{- end -}}
{{- if and $claim (ne $oldClass ($storage.class | default "")) -}}
{{- fail (printf "%s.storage.class is %q, but StatefulSet %s was installed with %q, and Kubernetes cannot change the class of a volume. Keep the installed class, or restore a backup into a new release" $new.key ($storage.class | default "") $name $oldClass) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if and $oldFlags (not .Values.abandonData) -}}
{{- range $flag, $key := dict "stream" "nats.url" "store" "store.url" -}}
{{- if ne (get $had $flag) (get $has $flag) -}}
{{- fail (printf "this upgrade would %s %s, so the nodes would no longer use the installed %s. %s" (ternary "set" "clear" (get $has $flag)) $key $flag $remedy) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
