# docs/kubernetes.md explains these values, and has the runbook.

# Required. Build the image from packaging/Containerfile and push it to your registry.
image: ""
imagePullSecrets: []

# Number of members: 1, 3, 5 or 7. Only a release with autopilot can change it after installation.
members: 3

autopilot:
  # Replaces members that lose their volume, and allows scaling. Unset, it is on in a new release and unchanged by an upgrade.
  enabled: null
  # Allows peers without TLS. Any pod that can reach port 2380 can then join the cluster and read all data.
  insecure: false
  # Lets `helm install` create the cluster. With `helm template` or Argo CD, set it to false once the cluster exists.
  init: true

# Lets an upgrade stop a member while another is not ready, which can lose quorum.
upgradeWhileDegraded: false

# Schedules each member on a different node, so that a node failure costs one member. Disable it to test on a single node.
onePerNode: true
# Spreads the members evenly over zones: preferred, required or none. With `required`, the nodes need zone labels.
zoneSpread: preferred
nodeSelector: {}
tolerations: []

# The member sizes its history, buffers and largest response by the memory limit. Keep it at least as large as
# the storage quota. 2Gi holds about two million keys; the minimum is 256Mi.
resources:
  requests: { cpu: 250m, memory: 2Gi }
  limits: { memory: 2Gi }
# Resources of the chart's Jobs and of the backup pod.
jobResources:
  requests: { cpu: 50m, memory: 64Mi }

storage:
  # The storage quota is about a fifth of the volume, and at most --quota-backend-bytes. That flag
  # defaults to 1.6 GiB with this size, and to 2 GiB with any other.
  size: 8Gi
  # Empty selects the cluster's default. The disk's fsync time dominates write latency.
  className: ""

# Name of a Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Enables TLS for clients. The certificate needs the
# usages "server auth" and "client auth", and the DNS names RELEASE.NAMESPACE and *.RELEASE-members.NAMESPACE.
tlsSecret: ""
# With tlsSecret, requires every client to present a certificate from its CA.
clientCertAuth: true
# A Secret of the same form for peer traffic, for *.RELEASE-members.NAMESPACE. If empty, a release that is installed with autopilot
# generates one, and any other release uses tlsSecret.
peerTlsSecret: ""

# Each `passwordSecret` names a Secret with the key `password`. If it is empty, the chart generates RELEASE-user-NAME.
auth:
  # Enables authentication before the first client is served. Needs autopilot.
  enabled: false
  # The password of root.
  passwordSecret: ""
  # Applications, with the grants of `batonctl app add`. For example:
  #   billing: { grants: ["all:billing.*", "queue:invoices"], passwordSecret: "" }
  users: {}

backup:
  # Saves backups to the volume RELEASE-backups.
  enabled: false
  every: 1h
  keep: 24
  storage:
    size: 20Gi
    className: ""
  # Shell command that uploads the backup "$1", such as:
  #   rclone copy --s3-no-check-bucket "$1" s3:bucket/baton
  upload: ""
  # Image with batonctl, sh and the tools for `upload` and `restore.download`, such as the Containerfile's target `backup`.
  image: ""
  # Name of a Secret whose keys become environment variables of those commands.
  envSecret: ""
  # The password of the user `backup`.
  passwordSecret: ""

# Set one source to recover a cluster. No member runs until you unset it.
restore:
  # Name of a backup on the volume `claim`, which defaults to RELEASE-backups.
  file: ""
  claim: ""
  # Shell command that writes a backup to standard output.
  download: ""
  # Name of a member whose volume has survived, such as baton-2.
  survivor: ""
  # Added to every counter, so that IDs do not repeat. Required if the data has counters, and may be 0.
  bumpCounters: null
  # Keeps the revision, the holds and the counters. Safe only if the source has every acknowledged write.
  plannedMove: false

# More flags for batond.
extraArgs:
  - --auto-compaction-retention=24h
