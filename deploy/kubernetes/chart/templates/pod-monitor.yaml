{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: divco
  labels: {{- toYaml .Values.monitoring.labels | nindent 4 }}
spec:
  selector:
    {{- include "divco.selector" (list "gateway" "control" "worker") | nindent 4 }}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      interval: 15s
      # Dashboards and alerts name a server by the label 'instance', which would be the pod's address.
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
