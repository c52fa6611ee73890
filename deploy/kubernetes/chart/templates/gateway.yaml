# Serves only the API, as a client of the silos. You can scale it and restart it at any time.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: divco-gateway
  labels:
    {{- include "divco.labels" "gateway" | nindent 4 }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- include "divco.labels" "gateway" | nindent 6 }}
  template:
    {{- include "divco.server" (list . "gateway" dict) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: divco-gateway
  labels:
    {{- include "divco.labels" "gateway" | nindent 4 }}
  {{- with .Values.gateway.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.gateway.service.type }}
  selector:
    {{- include "divco.labels" "gateway" | nindent 4 }}
  ports:
    - {name: api, port: 7400, targetPort: api}
{{- with .Values.ingress }}
{{- if .host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: divco-gateway
  labels:
    {{- include "divco.labels" "gateway" | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote .host }}]
      {{- with .tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: divco-gateway, port: {name: api}}}
{{- end }}
{{- end }}
