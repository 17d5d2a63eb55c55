# The name of the Service, the pods and all other objects, instead of the release's name. It cannot change later.
fullnameOverride: ""

image:
  repository: localhost/raft
  tag: ""  # the chart's version
  pullPolicy: ""
  pullSecrets: []  # names of Secrets, such as [registry]

# Three nodes survive the failure of one, five that of two. Remove members before you lower it.
replicas: 3
# The memory of each node. Data may take up to half of it.
memory: 4Gi
cpu: "1"
# Further requests and limits of all containers, such as { limits: { cpu: 2 } } for a quota.
resources: { requests: {}, limits: {} }
storage:
  size: 20Gi  # to raise it later, see docs/kubernetes.md
  class: ""

# "required" puts each node on a host of its own. With "preferred", nodes may share one.
spread: required
# These replace the nodes' preference for different zones. The labelSelector defaults to the nodes.
topologySpreadConstraints: []
clusterDomain: cluster.local

# For a cluster at two sites, with one release at each. See docs/kubernetes.md.
# The other site's pods, by host names that resolve here.
remoteMembers: []
# The domain under which both sites resolve this release's pods, as POD.DOMAIN, if not that of the headless Service.
memberDomain: ""
# The nodes of this release join as standbys.
standby: false

# A small voter without the data, beside two or four `replicas`. See docs/witness.md.
# Changes take effect when you delete its pod.
witness:
  enabled: false
  log: 1GiB  # the space for writes that a data node lacks, in MiB or GiB
  # With that space used up, continue without a data node that has been down this long, such as 10m.
  # With "never", writes are refused.
  abandonAfter: never
  memory: 256Mi
  cpu: 100m
  resources: { requests: {}, limits: {} }
  storage:
    size: 2Gi  # in Mi or Gi, at least 256Mi more than `log`
    class: ""  # that of the nodes
  # Unless empty, these replace the settings of all pods.
  nodeSelector: {}
  tolerations: []
  affinity: {}

# Settings of all pods: nodes, the witness, backups and the archiver.
nodeSelector: {}
tolerations: []
affinity: {}  # in addition to `spread`
priorityClassName: ""
podLabels: {}
podAnnotations: {}
serviceAccount:
  name: ""
  create: false  # without a name, it is named like the Service
  annotations: {}  # of the created account, such as a cloud role for the bucket
  automount: false  # the chart's containers need no API token
# The uid of all pods, or "assigned" where the platform chooses user and group, as OpenShift does.
user: 65532
group: ""  # the same number

# A Secret of yours with the keys "secret" and "password". Without one, the chart generates both once.
existingSecret: ""
# The keys of that Secret with the cluster secret, and with a second one that nodes accept during a rotation.
# In its own Secret, the chart generates the keys that you name here, and deletes the others.
secretKey: secret
secondSecretKey: second_secret  # need not exist
# The "cluster" of `raft status -o json`. With it, empty volumes never bootstrap a new, empty cluster.
clusterId: ""
# Environment variables of the nodes, as docs/configuration.md lists them.
settings:
  RAFT_CLIENT_MODE: master
# A Secret that the pods get as files in /etc/raft, such as certificates.
filesSecret: ""
# The pods run no node, so that you can work on their volumes.
maintenance: false
# Lets the upgrade to this revision of the release skip the chart's safety checks. A refusal gives the number.
forceRevision: 0

backup:
  schedule: ""  # such as "0 3 * * *"; empty for no backups
  keep: 7
  # The schedule of restore drills, such as "0 5 * * *". They need `to`, and memory for the whole dataset.
  drillSchedule: ""
  # An rclone path, such as s3:bucket/raft. Without one, backups go to a volume of this size.
  to: ""
  size: 50Gi
  # A Secret whose keys become variables, such as RCLONE_CONFIG_S3_TYPE.
  envSecret: ""
  rcloneImage: docker.io/rclone/rclone:1.73
  # Overrides the resources of backups and the archiver: small requests, and the limits of a node.
  resources: { requests: {}, limits: {} }

# The continuous backup of docs/backups.md. It goes to backup.to, or to its own volume of backup.size.
archive:
  enabled: false
  options: []  # of `raft archive`, such as [--keep, 14d]

# Starts a new cluster from a backup or an archive. See docs/kubernetes.md.
restore:
  # An rclone path that backup.envSecret gives access to, or the absolute path of a file in every pod.
  from: ""
  until: ""  # for an archive: an index, or a time such as 2027-01-31T14:05:00Z
  # The ID of the cluster whose data is replaced. Nodes of any other cluster restore nothing.
  replaces: ""
  withUsers: false  # restores the source's users even if they were changed or revoked since

# Creates a PodMonitor and a PrometheusRule with these labels, for the Prometheus Operator.
prometheus:
  enabled: false
  labels: {}
