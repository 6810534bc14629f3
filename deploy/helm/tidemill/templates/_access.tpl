{{- /* "true" if the nodes have an access file. Empty rules count, so that revoking the last token does not admit everyone. */ -}}
{{- define "tidemill.hasAccess" -}}
{{- if kindIs "string" (.Values.access).rules }}true{{ end -}}
{{- end -}}

{{- /* The access file: the operator's rules, and a rule for the kubelet's probes. No model can be named "/", so that rule reveals none. */ -}}
{{- define "tidemill.accessFile" -}}
{{ .Values.access.rules }}
{"name": "kubelet", "may": ["probe"], "models": ["/"]}
{{ end -}}

{{- /* Refuses rules with which no node would start, and an upgrade that would drop the rules by omission. */ -}}
{{- define "tidemill.checkAccess" -}}
{{- if include "tidemill.hasAccess" . -}}
{{- if .Values.tls.openPredictions -}}
{{- fail "tls.openPredictions and access.rules are both set: remove the first, and allow predict in a rule without a token" -}}
{{- end -}}
{{- range $i, $line := splitList "\n" .Values.access.rules -}}
{{- $line = trim $line -}}
{{- if and $line (not (hasPrefix "#" $line)) -}}
{{- $rule := fromJson $line -}}
{{- if not (and $rule.may (regexMatch "^([0-9a-fA-F]{64})?$" (toString ($rule.token | default "")))) -}}
{{- fail (printf "line %d of access.rules is not a rule with \"may\" and at most a token's hash: write the file with tidemill token, and pass it with --set-file access.rules=FILE" (add1 $i)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- else if not (kindIs "bool" (.Values.access).rules) -}}
{{- range $name, $set := include "tidemill.installed" . | fromJson -}}
{{- if has "--access=/access/access.jsonl" ((first $set.spec.template.spec.containers).args | default list) -}}
{{- fail (printf "this upgrade would remove the access rules of StatefulSet %s: pass access.rules again, or remove them with --set access.rules=false" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
