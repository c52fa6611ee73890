{{- $servers := include "divco.selector" (list "gateway" "control" "worker") }}
{{- $silos := include "divco.selector" (list "control" "worker") }}
{{- $gateways := include "divco.selector" (list "gateway") }}
{{- $redis := include "divco.selector" (list "redis") }}
# These policies deny all traffic that they don't list. They don't concern other pods of the namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-servers
spec:
  podSelector: {{- $servers | nindent 4 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Health and metrics. The kubelet can always probe its own pods.
    - ports: [{protocol: TCP, port: admin}]
      from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Values.monitoring.namespace }}}}
  egress:
    # DNS at any address: with NodeLocal DNSCache, the resolver has an address of the node, which no selector matches.
    - ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
    # Traces, metrics and logs (OTLP).
    - ports: [{protocol: TCP, port: 4317}, {protocol: TCP, port: 4318}]
      to:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Values.monitoring.namespace }}}}
    {{- if .Values.redis.address }}
    - ports: [{protocol: TCP, port: {{ regexFind ":[0-9]+" .Values.redis.address | trimPrefix ":" | default 6379 }}}]
    {{- else }}
    - ports: [{protocol: TCP, port: redis}]
      to:
        - podSelector: {{- $redis | nindent 12 }}
    {{- end }}
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-gateways
spec:
  podSelector: {{- $gateways | nindent 4 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Everybody may reach the API, which asks for a token.
    - ports: [{protocol: TCP, port: api}]
  egress:
    - ports: [{protocol: TCP, port: clients}]
      to:
        - podSelector: {{- $silos | nindent 12 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-silos
spec:
  podSelector: {{- $silos | nindent 4 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: silo}, {protocol: TCP, port: exchange}]
      from:
        - podSelector: {{- $silos | nindent 12 }}
    - ports: [{protocol: TCP, port: clients}]
      from:
        - podSelector: {{- $gateways | nindent 12 }}
  egress:
    - ports: [{protocol: TCP, port: silo}, {protocol: TCP, port: exchange}]
      to:
        - podSelector: {{- $silos | nindent 12 }}
{{- if not .Values.redis.address }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-redis
spec:
  podSelector: {{- $redis | nindent 4 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: redis}]
      from:
        - podSelector: {{- $servers | nindent 12 }}
{{- end }}
{{- if .Values.networkPolicy.nccl }}
{{- range include "divco.groups" . | fromJson }}
{{- $labels := include "divco.groupLabels" . }}
---
# NCCL listens on random ports. All workers of a trial are in one group.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-nccl-{{ .name }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- $labels | nindent 14 }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{- $labels | nindent 14 }}
{{- end }}
{{- end }}
