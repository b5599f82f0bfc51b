# The number of members: 3 or 5. docs/kubernetes.md explains how to scale between them.
replicas: 3

# Set this to true in production. A member then stays Pending rather than share a machine with another member.
# A number requires that many machines instead of `replicas`.
minDomains: false

# Your image. Pin a version: with `latest`, a restarted pod may run a different version than the others.
image: quorate:latest

# The flags of `quorate start`, without `--`. docs/configuration.md lists them all.
settings:
  # Expires the oldest spans before the volume below fills up. retention-bytes does not count the indexes, so the volume
  # must be three times as large.
  retention: 7d
  retention-bytes: 40GB
  # To turn packing off, keep the quotes: Helm reads an unquoted off as false.
  # pack-after: 'off'

# The name of a Secret with files for the settings, such as `auth: /secret/auth.json`.
secret: ''

# The content of an alert rules file (docs/alerts.md), as YAML or as text from `--set-file`. Members reload it without a restart.
# To deliver alerts, add a setting such as `alertmanager: /secret/alertmanager.txt`. Its alerts get the label `namespace`, with the release's namespace.
alertRules: null

# Saved searches and the log URL template for the web UI (docs/web-ui.md), as YAML or as JSON text from `--set-file`. Members reload them without a restart.
teamSettings: null

# Additional environment variables for members and gateways, in the format of a container's `env` and `envFrom`. Use them for bucket credentials and proxies.
env: []
envFrom: []

# Additional volumes for members and gateways, such as a shared directory for the archive, or a CA certificate.
volumes: []
volumeMounts: []

serviceAccount:
  # Creates a service account for the members. Its name defaults to that of the release.
  create: false
  # The service account of the members. Gateways do not use it, so they get no access to the bucket.
  name: ''
  # For example `eks.amazonaws.com/role-arn`, for a bucket without static keys.
  annotations: {}
  # Mounts the Kubernetes service account token and ca.crt in members and gateways. Sign-in for service accounts needs them.
  automountToken: false

# These apply to the pods of both members and gateways.
imagePullSecrets: []
tolerations: []
nodeSelector: {}
affinity: {}
podAnnotations: {}

# On OpenShift, which assigns these IDs itself, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# The volume of each member. Kubernetes does not allow changing it later.
storage:
  # Defaults to 120Gi. An upgrade with Helm keeps the size of the existing StatefulSet instead.
  size: ''
  # Defaults to the cluster's default storage class.
  class: ''

# Sized for the volume above, which holds about a billion spans, and for an archive. See docs/sizing.md.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 2Gi }

# The number of gateways, which provide one address for all members. Two is a good start.
gateways: 0

# The flags of `quorate gateway`. Gateways also inherit `auth`, `oidc`, `cors-origins` and the request limits from `settings`.
gatewaySettings: {}

# Continuous backup. These are the flags of `quorate backup`, which docs/backup.md explains.
# Its pod shares the members' service account, `token-file`, environment, volumes and scheduling settings.
backup:
  # A bucket, such as s3://backups/quorate. Setting this enables the backup.
  to: ''
  every: 1m
  # Without `keep`, the backup grows indefinitely. Use at least `settings.retention`.
  # keep: 35d
  # Variables that override `env`, for a bucket with another region or other credentials than the archive.
  env: []
  # Replaces the default requests and the memory limit of 1Gi.
  resources: {}
  # Replaces `affinity`. By default, the pod inherits it, except for a required anti-affinity to the members.
  affinity: {}
  # Replaces `image`, to upgrade the backup in a separate step before the members. It must not be older than `image`.
  image: ''

# TLS for clients and between the members. Requires cert-manager and its CSI driver.
tls: false

# Metrics and alerts, for the Prometheus operator.
monitoring: false

# Labels by which Prometheus selects the PodMonitors and the PrometheusRule.
# kube-prometheus-stack requires `release: ITS-RELEASE-NAME`.
monitoringLabels: {}

# The URL of the manual, for the `runbook_url` of each alert, such as https://traces.example.com/ui/docs. If it is empty,
# the alerts use the Prometheus external label `manual_url`, or else http://localhost:4318/ui/docs.
manualUrl: ''
