{{- if and (or .Values.python.allowCode .Values.python.mounts) (not .Values.python.image) }}
{{- fail "python.allowCode and python.mounts need python.image, because divco's own image has no Python; docs/kubernetes.md shows how to add it" }}
{{- end }}
{{- if not .Values.elastic.enabled }}
{{- if .Values.elastic.queue }}{{ fail "elastic.queue needs elastic.enabled: true, because only the Jobs of elastic workers wait in a queue" }}{{ end }}
# Silos with devices.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: divco-worker
  labels:
    {{- include "divco.labels" "worker" | nindent 4 }}
spec:
  replicas: {{ .Values.worker.replicas }}
  # Silos of different versions can't share a cluster, so a rolling update would never end.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "divco.labels" "worker" | nindent 6 }}
  template:
    {{- include "divco.server" (list . "worker") | nindent 4 }}
{{- else }}
{{- if not .Values.monitoring.enabled }}{{ fail "elastic.enabled needs monitoring.enabled: true, because KEDA reads the demand for devices from Prometheus" }}{{ end }}
# KEDA starts a Job for each worker that trials need. A worker exits when no trial has used it for 10 minutes, so scaling down never stops a busy one.
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata:
  name: divco-worker
  # KEDA copies these labels to its Jobs.
  labels:
    {{- include "divco.labels" "worker" | nindent 4 }}
    {{- with .Values.elastic.queue }}
    kueue.x-k8s.io/queue-name: {{ quote . }}
    {{- end }}
spec:
  pollingInterval: 15
  maxReplicaCount: {{ .Values.worker.replicas }}
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  # A change ends all Jobs, because silos of different versions can't share a cluster.
  rollout: {strategy: default}
  jobTargetRef:
    backoffLimit: 3
    template:
      {{- include "divco.server" (list . "worker") | nindent 6 }}
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ quote .Values.elastic.prometheus }}
        query: sum(divco_device_wanted{namespace="{{ .Release.Namespace }}"})
        threshold: {{ .Values.worker.gpus | default .Values.worker.cpus | quote }}
{{- end }}
