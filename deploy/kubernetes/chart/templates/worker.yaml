{{- range include "divco.groups" . | fromJson }}
---
{{- if not $.Values.elastic.enabled }}
{{- if $.Values.elastic.queue }}{{ fail "elastic.queue needs elastic.enabled: true, because only the Jobs of elastic workers wait in a queue" }}{{ end }}
# Silos with devices.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: divco-worker-{{ .name }}
  labels:
    {{- include "divco.groupLabels" . | nindent 4 }}
spec:
  replicas: {{ .replicas }}
  # Silos of different versions can't share a cluster, so a rolling update would never end.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "divco.groupLabels" . | nindent 6 }}
  template:
    {{- include "divco.server" (list $ "worker" .) | nindent 4 }}
{{- else }}
{{- if not $.Values.monitoring.enabled }}{{ fail "elastic.enabled needs monitoring.enabled: true, because KEDA reads the demand for devices from Prometheus" }}{{ end }}
# KEDA starts a Job for each worker that trials need. A worker exits when no trial has used it for 10 minutes, so scaling down never stops a busy one.
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata:
  name: divco-worker-{{ .name }}
  # KEDA copies these labels to its Jobs.
  labels:
    {{- include "divco.groupLabels" . | nindent 4 }}
    {{- with $.Values.elastic.queue }}
    kueue.x-k8s.io/queue-name: {{ quote . }}
    {{- end }}
spec:
  pollingInterval: 15
  maxReplicaCount: {{ .replicas }}
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  # A change ends all Jobs of the group, because silos of different versions can't share a cluster.
  rollout: {strategy: default}
  jobTargetRef:
    backoffLimit: 3
    template:
      {{- include "divco.server" (list $ "worker" .) | nindent 6 }}
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ quote $.Values.elastic.prometheus }}
        query: sum(divco_device_wanted{namespace="{{ $.Release.Namespace }}", divco_group="{{ .name }}"})
        threshold: {{ quote .devices }}
{{- end }}
{{- end }}
