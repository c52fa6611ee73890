image:
  repository: divco-cluster    # with your registry, such as registry.example.com/divco-cluster. Workers with GPUs add -cuda to this name
  tag: ""                      # default: this chart's version
  pullPolicy: IfNotPresent
imagePullSecrets: []           # such as [{name: my-registry}]

env: []                        # more variables for all servers, such as [{name: OTEL_EXPORTER_OTLP_ENDPOINT, value: "http://otel.monitoring:4317"}]

storage:                       # the results: checkpoints, metrics, pictures and uploads. 'helm uninstall' keeps this claim
  existingClaim: ""            # a PersistentVolumeClaim that you created; the chart then creates none
  class: ""                    # default: the cluster's default class
  accessMode: ReadWriteMany    # with a single node, ReadWriteOnce works too
  size: 200Gi

allowCode: false               # true: every submitter can run any code in the workers' pods, and read their Secrets; see SECURITY.md
networks: {}                   # a volume with the assemblies of your TorchSharp networks, such as {configMap: {name: networks}}; all servers run them

# Each podTemplate is merged over the chart's, which 'helm template' shows. The container's name is server, or redis.
# As with 'kubectl patch', containers, env and volumes merge by name, and volumeMounts by path; '$patch: delete' removes such an item.
# Your tolerations and envFrom are added. Lists without a key, such as args, replace ours.
gateway:
  replicas: 2
  service:
    type: ClusterIP
    annotations: {}
  podTemplate: {}

control:
  replicas: 2
  podTemplate: {}

worker:                        # the settings that all groups start from
  image: ""                    # an image with your packages, such as registry.example.com/my-divco:1; derive it from the version of the others
  replicas: 2                  # one for each GPU node. With elastic.enabled, the most that run at once
  gpus: 8                      # all GPUs of a node, because GPUs of one worker exchange gradients directly. 0: train on CPUs
  trialsPerGpu: 1              # devices on each GPU. Use 2 or 3 for small trials, which must fit into its memory together
  cpus: 4                      # with gpus: 0, the number of cores; each is a device
  scratchGigabytes: 20         # room for the home folders of a worker's trials. When it's used up, the trial that uses most fails
  podTemplate: {}              # ours has limits of 4 cores and 16 GiB for each GPU, or 2 GiB for each core

workerGroups: {}               # each group's changes to worker, such as {a100: {replicas: 6}, l4: {gpus: 4}}. Empty: one group, named default

redis:
  address: ""                  # host:port of a Redis that you run elsewhere; its password and ca.crt are in the Secrets divco-redis and divco-redis-tls
  user: default                # with address: the user for that Redis
  image: docker.io/library/redis:7.2.17-bookworm
  storage: {class: "", size: 10Gi}
  podTemplate: {}

networkPolicy:
  egress: []                   # more rules for all servers, for MLflow or buckets, such as [{ports: [{port: 443}]}]
  nccl: false                  # true: the workers of a group reach each other on all ports, for route: direct. NCCL doesn't encrypt

ingress:
  host: ""                     # the API's name outside of the cluster; without one, there is no Ingress
  className: ""
  annotations: {}
  tlsSecret: ""                # the Secret with the Ingress' own certificate; not needed if the Ingress passes TLS through

monitoring:
  enabled: false               # metrics and a PodMonitor; needs the Prometheus operator
  namespace: monitoring        # only pods of this namespace may read metrics, and receive traces and logs
  labels: {release: kube-prometheus-stack}   # the labels by which your Prometheus selects a PodMonitor

elastic:
  enabled: false               # workers start and stop with demand; needs KEDA, and monitoring.enabled
  prometheus: http://prometheus-operated.monitoring:9090
  queue: ""                    # the LocalQueue of Kueue in which workers wait for their GPUs
