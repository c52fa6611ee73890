# An account without rights or tokens, because no pod uses the Kubernetes API.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: divco
automountServiceAccountToken: false
