topics:
  - name: declared
    partitions: 2
    config:
      cleanup.policy: compact
acls:
  - user: carol
    operations: [read]
    resource: topic:declared
