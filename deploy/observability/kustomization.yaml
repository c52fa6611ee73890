# Rules for the Prometheus operator, and dashboards, which Grafana's sidecar finds by their label. Install them once, for all installations.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - prometheus-rule.yaml

configMapGenerator:
  - name: divco-dashboards
    options:
      labels:
        grafana_dashboard: "1"
    files:
      - grafana/dashboards/cluster.json
      - grafana/dashboards/sweeps.json

generatorOptions:
  disableNameSuffixHash: true
