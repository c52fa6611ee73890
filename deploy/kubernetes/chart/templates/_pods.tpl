{{/* The labels of a component, by which selectors find its pods. */}}
{{- define "divco.labels" -}}
app.kubernetes.io/name: divco
app.kubernetes.io/component: {{ . }}
{{- end }}

{{/* A selector for the pods of a list of components. */}}
{{- define "divco.selector" -}}
matchLabels: {app.kubernetes.io/name: divco}
matchExpressions:
  - {key: app.kubernetes.io/component, operator: In, values: [{{ join ", " . }}]}
{{- end }}

{{/* The start of every pod template. Takes a list: the values, the component and its user id. */}}
{{- define "divco.pod" -}}
{{- $values := index . 0 }}
{{- $component := index . 1 }}
{{- $user := index . 2 }}
{{- $own := get $values $component -}}
metadata:
  labels:
    {{- include "divco.labels" $component | nindent 4 }}
  {{- with $own.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: divco
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: {{ $user }}
    runAsGroup: {{ $user }}
    fsGroup: {{ $user }}
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  {{- with $values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with pick $own "nodeSelector" "affinity" "priorityClassName" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- $tolerations := $own.tolerations | default list }}
  {{- if $own.gpus }}
  {{- $tolerations = append $tolerations (dict "key" "nvidia.com/gpu" "operator" "Exists" "effect" "NoSchedule") }}
  {{- end }}
  {{- with $tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{- define "divco.restricted" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The resources of a worker. Limits default to what its devices need, and requests to the limits. */}}
{{- define "divco.workerResources" -}}
{{- $needs := dict "cpu" .cpus "memory" (printf "%dGi" (mul 2 .cpus)) }}
{{- if .gpus }}
{{- $needs = dict "cpu" (mul 4 .gpus) "memory" (printf "%dGi" (mul 16 .gpus)) "nvidia.com/gpu" .gpus }}
{{- end }}
{{- $limits := merge dict (dig "resources" "limits" dict .) $needs }}
{{- dict "limits" $limits "requests" (merge dict (dig "resources" "requests" dict .) $limits) | toYaml }}
{{- end }}

{{/* The pod template of a server. Takes a list: the chart's context, and gateway, control or worker. */}}
{{- define "divco.server" -}}
{{- $values := (index . 0).Values }}
{{- $component := index . 1 }}
{{- $own := get $values $component }}
{{- $isGateway := eq $component "gateway" }}
{{- $datasets := and (eq $component "worker") $values.datasets.claim }}
{{- $tag := $values.image.tag | default (index . 0).Chart.AppVersion }}
{{- $image := printf "%s%s:%s" $values.image.repository (empty $own.gpus | ternary "" "-cuda") $tag }}
{{- $python := and (eq $component "worker") $values.python.image }}
{{- $image = $python | default $image }}
{{- include "divco.pod" (list $values $component 1654) }}
  # Longer than any shutdown, which usually takes seconds. A worker may use 5 minutes to save its state, and 20 s for the rest.
  terminationGracePeriodSeconds: 340
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "divco.labels" $component | nindent 10 }}
  {{- if $isGateway }}
  # Otherwise the kubelet creates this folder, and the gateway may not be allowed to write to it.
  initContainers:
    - name: create-uploads
      image: {{ $image }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      command: [mkdir, -p, /results/.uploads]
      {{- include "divco.restricted" . | nindent 6 }}
      resources: {{- toYaml $own.resources | nindent 8 }}
      volumeMounts:
        - {name: results, mountPath: /results}
  {{- end }}
  containers:
    - name: server
      image: {{ $image }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      command: [/app/divco, serve, --no-restart]
      {{- if $isGateway }}
      # Listen on all addresses, because kubectl port-forward connects over loopback.
      args: [--role, gateway, --listen, 0.0.0.0, --tokens, /etc/divco/access/tokens]
      {{- else }}
      args:
        - --role=silo
        - --listen=$(DIVCO_SERVER_ADVERTISE)
        - --devices={{ if $own.gpus }}cuda:all{{ else }}cpu:{{ int $own.cpus }}{{ end }}
        {{- if and (eq $component "worker") $values.elastic.enabled }}
        - --idle-minutes=10
        {{- end }}
      {{- end }}
      env:
        - {name: DIVCO_SERVER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: DIVCO_SERVER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: DIVCO_SERVER_ADMIN_LISTEN, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: DIVCO_SERVER_TLS, value: /etc/divco/tls}
        - {name: DIVCO_SERVER_REDIS, value: {{ $values.redis.address | default "divco-redis:6379" | quote }}}
        - {name: DIVCO_SERVER_REDIS_USER, value: {{ empty $values.redis.address | ternary "divco" $values.redis.user | quote }}}
        - {name: DIVCO_SERVER_REDIS_PASSWORD_FILE, value: /etc/divco/redis/password}
        - {name: DIVCO_SERVER_REDIS_CA, value: /etc/divco/redis/ca.crt}
        - {name: DIVCO_SERVER_RESULTS, value: /results}
        # Prepared images. On the shared volume, one pod prepares them for all, and they outlive the pods.
        - {name: DIVCO_CACHE, value: /results/.cache}
        - {name: DIVCO_DATA, value: /usr/share/datasets}
        {{- if $values.python.allowCode }}
        - {name: DIVCO_SERVER_ALLOW_CODE, value: "true"}
        {{- end }}
        {{- if $python }}
        # Libraries keep their caches in the home folder, and the image's is read-only.
        - {name: HOME, value: /tmp}
        {{- end }}
        {{- if $values.monitoring.enabled }}
        - {name: DIVCO_SERVER_METRICS, value: "true"}
        {{- end }}
        {{- if not $own.gpus }}
        # Without this, a pod that requests no GPU sees all GPUs of its node.
        - {name: NVIDIA_VISIBLE_DEVICES, value: void}
        {{- end }}
        {{- with $values.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {name: admin, containerPort: 7402}
        {{- if $isGateway }}
        - {name: api, containerPort: 7400}
        {{- else }}
        - {name: exchange, containerPort: 7401}
        - {name: silo, containerPort: 7403}
        - {name: clients, containerPort: 7404}
        {{- end }}
      {{- include "divco.restricted" . | nindent 6 }}
      resources:
        {{- if eq $component "worker" }}
        {{- include "divco.workerResources" $own | nindent 8 }}
        {{- else }}
        {{- toYaml $own.resources | nindent 8 }}
        {{- end }}
      # Plain HTTP, because the kubelet has no client certificate for TLS.
      startupProbe:
        httpGet: {path: /health/startup, port: admin}
        periodSeconds: 2
        failureThreshold: 150
      readinessProbe:
        httpGet: {path: /health/ready, port: admin}
        periodSeconds: 5
        timeoutSeconds: 4
      livenessProbe:
        httpGet: {path: /health/live, port: admin}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      {{- if $isGateway }}
      # Wait until no Service sends requests here.
      lifecycle: {preStop: {sleep: {seconds: 5}}}
      {{- end }}
      volumeMounts:
        - {name: tls, mountPath: /etc/divco/tls, readOnly: true}
        - {name: redis, mountPath: /etc/divco/redis, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- if $isGateway }}
        - {name: access, mountPath: /etc/divco/access, readOnly: true}
        # A gateway stores uploads, but can't change results.
        - {name: results, mountPath: /results, readOnly: true}
        - {name: results, mountPath: /results/.uploads, subPath: .uploads}
        {{- else }}
        - {name: results, mountPath: /results}
        {{- end }}
        {{- if $datasets }}
        - {name: datasets, mountPath: /usr/share/datasets/shared, readOnly: true}
        {{- end }}
        {{- if $python }}
        - {name: shared-memory, mountPath: /dev/shm}
        {{- range $number, $mount := $values.python.mounts }}
        - {name: python-{{ $number }}, mountPath: {{ quote $mount.path }}, readOnly: true}
        {{- end }}
        {{- end }}
  volumes:
    - name: tls
      secret:
        secretName: divco-tls
        defaultMode: 0440
        items:
          - {key: ca.crt, path: ca.crt}
          - {key: silo.crt, path: silo.crt}
          - {key: silo.key, path: silo.key}
          - {key: api.crt, path: api.crt}
          - {key: api.key, path: api.key}
    - name: redis
      projected:
        defaultMode: 0440
        sources:
          - secret: {name: divco-redis, items: [{key: password, path: password}]}
          - secret: {name: divco-redis-tls, items: [{key: ca.crt, path: ca.crt}]}
    - name: tmp
      emptyDir: {sizeLimit: {{ empty $python | ternary "1Gi" $values.python.scratch }}}
    - name: results
      persistentVolumeClaim: {claimName: {{ $values.storage.existingClaim | default "divco-checkpoints" | quote }}}
    {{- if $isGateway }}
    - name: access
      secret: {secretName: divco-tokens, defaultMode: 0440, items: [{key: tokens, path: tokens}]}
    {{- end }}
    {{- if $datasets }}
    - name: datasets
      persistentVolumeClaim: {claimName: {{ quote $datasets }}, readOnly: true}
    {{- end }}
    {{- if $python }}
    - name: shared-memory
      emptyDir: {medium: Memory, sizeLimit: {{ $values.python.sharedMemory }}}
    {{- range $number, $mount := $values.python.mounts }}
    - name: python-{{ $number }}
      persistentVolumeClaim: {claimName: {{ quote $mount.claim }}, readOnly: true}
    {{- end }}
    {{- end }}
{{- end }}
