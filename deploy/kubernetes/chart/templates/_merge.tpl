{{/* Merges pod templates. Takes a list: our template as YAML, and the list of those that go over it. */}}
{{- define "divco.mergePod" -}}
{{- $pod := index . 0 | fromYaml }}
{{- with $pod.Error }}{{ fail . }}{{ end }}
{{- range index . 1 | compact }}
  {{- include "divco.mergeMap" (list $pod (toJson . | fromJson)) }}
{{- end }}
{{- range $pod.spec.containers }}
  {{- if not .image }}
    {{- fail (printf "podTemplate: the container '%s' has no image; add one, or use the name '%s' to change the chart's container" .name (first $pod.spec.containers).name) }}
  {{- end }}
{{- end }}
{{- toYaml $pod }}
{{- end }}

{{/* Changes a map in place. Takes a list: the map and its patch. Helm's own merge would replace all lists. */}}
{{- define "divco.mergeMap" -}}
{{- $map := index . 0 }}
{{- $listKeys := dict
  "containers" "name"
  "env" "name"
  "hostAliases" "ip"
  "imagePullSecrets" "name"
  "initContainers" "name"
  "ports" "containerPort"
  "resourceClaims" "name"
  "schedulingGates" "name"
  "topologySpreadConstraints" "topologyKey"
  "volumeDevices" "devicePath"
  "volumeMounts" "mountPath"
  "volumes" "name"
}}
{{- range $field, $new := index . 1 }}
  {{- $old := get $map $field }}
  {{- if hasPrefix "$" $field }}
    {{- fail (printf "podTemplate: '%s: %v' isn't supported here; remove a field with null, or a list's item with '$patch: delete'" $field $new) }}
  {{- else if kindIs "invalid" $new }}
    {{- $_ := unset $map $field }}
  {{- else if and (kindIs "map" $old) (kindIs "map" $new) }}
    {{- include "divco.mergeMap" (list $old $new) }}
  {{- else if and (kindIs "slice" $new) (hasKey $listKeys $field) }}
    {{- range $new }}
      {{- include "divco.mergeItem" (list $map $field (get $listKeys $field) .) }}
    {{- end }}
  {{- else if and $old (has $field (list "envFrom" "tolerations")) }}
    {{- $_ := set $map $field (concat $old $new | uniq) }}
  {{- else }}
    {{- $_ := set $map $field $new }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Changes, adds or deletes one item of a list. Takes a list: a map, its field with the list, the items' key, and the item. */}}
{{- define "divco.mergeItem" -}}
{{- $map := index . 0 }}
{{- $field := index . 1 }}
{{- $key := index . 2 }}
{{- $new := index . 3 }}
{{- $id := get $new $key | required (printf "podTemplate: each item of %s needs '%s', found %s" $field $key (toJson $new)) }}
{{- $items := get $map $field | default list }}
{{- $old := dict }}
{{- range $items }}
  {{- if eq (get . $key) $id }}{{ $old = . }}{{ end }}
{{- end }}
{{- if eq (get $new "$patch") "delete" }}
  {{- $_ := set $map $field (without $items $old) }}
{{- else if not $old }}
  {{- $_ := set $map $field (append $items $new) }}
{{- else }}
  {{- /* A variable or a volume has only one source, so another kind of source replaces the old one. */}}
  {{- if has $field (list "env" "volumes") }}
    {{- range keys $old }}
      {{- if not (hasKey $new .) }}{{ $_ := unset $old . }}{{ end }}
    {{- end }}
  {{- end }}
  {{- include "divco.mergeMap" (list $old $new) }}
{{- end }}
{{- end }}
