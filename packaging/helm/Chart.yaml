apiVersion: v2
name: baton
description: A Baton cluster for distributed locks, leader election and job queues over the etcd v3 API
type: application
version: 0.2.0
