{{- /* Kubernetes can't apply maxUnavailable to the pods of Jobs, and would refuse to evict them. */}}
{{- range list "gateway" "control" (.Values.elastic.enabled | ternary "" "worker") | compact }}
---
# Evict one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: divco-{{ . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "divco.labels" . | nindent 6 }}
{{- end }}
