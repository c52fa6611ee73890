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

{{/* The start of every pod template. Takes a list: the values, the pod's labels and its user id. */}}
{{- define "divco.pod" -}}
{{- $values := index . 0 }}
{{- $user := index . 2 -}}
metadata:
  labels: {{- index . 1 | nindent 4 }}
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
{{- end }}

{{- define "divco.restricted" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The pod template of a server. Takes a list: the chart's context; gateway, control or worker; and a worker's group, or an empty map. */}}
{{- define "divco.server" -}}
{{- $values := (index . 0).Values }}
{{- $component := get $values (index . 1) }}
{{- $group := index . 2 }}
{{- $container := dict "name" "server" "env" ($values.env | default list) }}
{{- $variables := dict "spec" (dict "containers" (list $container)) }}
{{- include "divco.mergePod" (list (include "divco.serverDefaults" .) (list $variables $component.podTemplate $group.podTemplate)) }}
{{- end }}

{{/* A server's pod template before the user's changes. Takes the same list. */}}
{{- define "divco.serverDefaults" -}}
{{- $values := (index . 0).Values }}
{{- $component := index . 1 }}
{{- $group := index . 2 }}
{{- $isGateway := eq $component "gateway" }}
{{- $labels := empty $group | ternary (include "divco.labels" $component) (include "divco.groupLabels" $group) }}
{{- $tag := $values.image.tag | default (index . 0).Chart.AppVersion }}
{{- $image := printf "%s%s:%s" $values.image.repository (empty $group.gpus | ternary "" "-cuda") $tag }}
{{- $image = $group.image | default $image }}
{{- include "divco.pod" (list $values $labels 1654) }}
  {{- if $group.gpus }}
  tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
  {{- end }}
  # Longer than any shutdown, which usually takes seconds. A worker may use 5 minutes to save its state, and 20 s for the rest.
  terminationGracePeriodSeconds: 340
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- $labels | nindent 10 }}
  {{- if $isGateway }}
  # Otherwise the kubelet creates this folder, and the gateway may not be allowed to write to it.
  initContainers:
    - name: create-uploads
      image: {{ $image }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      command: [mkdir, -p, /results/.uploads]
      {{- include "divco.restricted" . | nindent 6 }}
      resources:
        limits: {cpu: 100m, memory: 64Mi}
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
        - --devices={{ include "divco.devices" $group }}
        {{- if and $group $values.elastic.enabled }}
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
        {{- if $values.networks }}
        - {name: DIVCO_NETWORKS, value: /networks}
        {{- end }}
        {{- if $values.allowCode }}
        - {name: DIVCO_SERVER_ALLOW_CODE, value: "true"}
        {{- end }}
        {{- if $group }}
        - {name: DIVCO_SERVER_NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: DIVCO_SERVER_GROUP, value: {{ quote $group.name }}}
        - {name: DIVCO_SERVER_SCRATCH_GIGABYTES, value: {{ quote $group.scratchGigabytes }}}
        - {name: TMPDIR, value: /scratch}
        {{- else if not $isGateway }}
        # Workers don't get the sizes, because a change of one group would then restart all groups.
        - {name: DIVCO_SERVER_GROUP_SIZES, value: {{ include "divco.groupSizes" (index . 0) | quote }}}
        {{- end }}
        {{- if $values.monitoring.enabled }}
        - {name: DIVCO_SERVER_METRICS, value: "true"}
        {{- end }}
        {{- if not $group.gpus }}
        # Without this, a pod that requests no GPU sees all GPUs of its node.
        - {name: NVIDIA_VISIBLE_DEVICES, value: void}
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
        {{- if $group }}
        # The other requests default to the limits. A limit for the storage would evict the pod.
        requests: {ephemeral-storage: {{ $group.scratchGigabytes }}G}
        {{- if $group.gpus }}
        limits: {cpu: {{ mul 4 $group.gpus }}, memory: {{ mul 16 $group.gpus }}Gi, nvidia.com/gpu: {{ $group.gpus }}}
        {{- else }}
        limits: {cpu: {{ $group.cpus }}, memory: {{ mul 2 $group.cpus }}Gi}
        {{- end }}
        {{- else if $isGateway }}
        # A gateway loads each uploaded network once, to test it.
        requests: {cpu: 250m, memory: 256Mi}
        limits: {cpu: 2, memory: 16Gi}
        {{- else }}
        requests: {cpu: 500m, memory: 512Mi}
        limits: {cpu: 2, memory: 1Gi}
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
        {{- if $values.networks }}
        - {name: networks, mountPath: /networks, readOnly: true}
        {{- end }}
        {{- if $isGateway }}
        - {name: access, mountPath: /etc/divco/access, readOnly: true}
        # A gateway stores uploads, but can't change results.
        - {name: results, mountPath: /results, readOnly: true}
        - {name: results, mountPath: /results/.uploads, subPath: .uploads}
        {{- else }}
        - {name: results, mountPath: /results}
        {{- end }}
        {{- if $group }}
        - {name: scratch, mountPath: /scratch}
        - {name: shared-memory, mountPath: /dev/shm}
        {{- end }}
  volumes:
    {{- with $values.networks }}
    - {{ merge (dict "name" "networks") . | toJson }}
    {{- end }}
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
    - name: results
      persistentVolumeClaim: {claimName: {{ $values.storage.existingClaim | default "divco-checkpoints" | quote }}}
    {{- if $isGateway }}
    - name: access
      secret: {secretName: divco-tokens, defaultMode: 0440, items: [{key: tokens, path: tokens}]}
    {{- end }}
    {{- if $group }}
    # On a disk, the kubelet enforces sizeLimit by evicting the pod with all its trials. So the server limits this volume itself.
    - name: scratch
      emptyDir: {}
    # In memory, a write beyond sizeLimit only fails.
    - name: tmp
      emptyDir: {medium: Memory, sizeLimit: 128Mi}
    # NCCL needs up to 256 MiB for each GPU. Only the bytes in use count towards the pod's memory.
    - name: shared-memory
      emptyDir: {medium: Memory, sizeLimit: {{ div (add $group.gpus 3) 4 | max 1 }}Gi}
    {{- else }}
    - name: tmp
      emptyDir: {sizeLimit: 1Gi}
    {{- end }}
{{- end }}
