apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

# Without claim.yaml, so that 'kubectl delete -k' keeps the results.
resources: [divco.yaml]
