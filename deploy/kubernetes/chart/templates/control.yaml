# Silos without devices. They run the grains that must keep running when workers start and stop.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: divco-control
  labels:
    {{- include "divco.labels" "control" | nindent 4 }}
spec:
  replicas: {{ .Values.control.replicas }}
  # Silos of different versions can't share a cluster, so a rolling update would never end.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "divco.labels" "control" | nindent 6 }}
  template:
    {{- include "divco.server" (list . "control" dict) | nindent 4 }}
