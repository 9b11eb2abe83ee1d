# Configuration for batond. It is read at startup, so run `systemctl restart batond` after a change.
#
# Keys are flag names; see `man batond`. The format is the same as etcd's. When batond is started with a config file, it
# ignores all other flags and environment variables.

# Name of this member. Must be unique in the cluster.
name: default

# Use a local disk: its fsync time dominates write latency.
data-dir: /var/lib/baton

# Client traffic. To serve other machines, listen on and advertise this machine's address. Configure TLS (below) first:
# without it, anyone who can reach the port can read and write all data.
listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379

# Peer (Raft) traffic between members.
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380

# The members of a new cluster. Use the same value on every member. Three members tolerate one failure:
#   initial-cluster: n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380
# The cluster is founded once all of them are running.
# These three settings are read only at the first start. To join a running cluster, set the state to "existing".
initial-cluster: default=http://127.0.0.1:2380
initial-cluster-token: baton
initial-cluster-state: new

# How long to retain key history. Less is retained if the quota or memory runs out. 0 keeps all history.
auto-compaction-mode: periodic
auto-compaction-retention: 24h

# Storage quota in bytes. Exceeding it raises the NOSPACE alarm and rejects puts and pushes.
# The quota never exceeds a fifth of the smallest volume of a voter.
quota-backend-bytes: 2147483648

# debug, info, warn or error.
log-level: info

# Serve metrics and health checks on a separate port.
#listen-metrics-urls: http://127.0.0.1:2381

# TLS. Also change http:// to https:// in the URLs above.
#client-transport-security:
#  cert-file: /etc/baton/server.pem
#  key-file: /etc/baton/server-key.pem
#  trusted-ca-file: /etc/baton/clients-ca.pem
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/baton/member.pem
#  key-file: /etc/baton/member-key.pem
#  trusted-ca-file: /etc/baton/members-ca.pem
#  client-cert-auth: true
