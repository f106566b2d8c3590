topics:
  - name: declared
    partitions: 2
    config:
      cleanup.policy: compact
acls:
  - user: carol
    operations: [read]
    resource: topic:declared
schemas:
  - subject: declared-value
    file: order1.avsc
queues:
  - name: declared-workers
    config:
      share.auto.offset.reset: earliest
quotas:
  - clientId: declared
    limits:
      producer_byte_rate: 1MB
