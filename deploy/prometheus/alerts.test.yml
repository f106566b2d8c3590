# promtool test rules deploy/prometheus/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a node is restarted, and nobody is woken
    interval: 1m
    input_series:
      - { series: 'chronik_controller_active{instance="a"}', values: "1x30" }
      - { series: 'chronik_controller_active{instance="b"}', values: "0x30" }
      - { series: 'chronik_partitions_under_replicated{instance="a"}', values: "0 0 40 40 0x26" }
      - { series: 'chronik_brokers_fenced{instance="a"}', values: "0 0 1 1 0x26" }
      - { series: 'chronik_quorum_voters_behind{instance="a"}', values: "0 0 1 1 0x26" }
      - { series: 'chronik_replicas_stalled{instance="a"}', values: "0 0 20 0x27" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ChronikReplicasStalled }
      - { eval_time: 3m, alertname: ChronikVoterBehind }
      - { eval_time: 4m, alertname: ChronikUnderReplicated }
      - { eval_time: 4m, alertname: ChronikBrokerFenced }
      - { eval_time: 30m, alertname: ChronikNoController }
  - name: a broker stays away
    interval: 1m
    input_series:
      - { series: 'chronik_partitions_under_replicated{instance="a"}', values: "0 3x30" }
      - { series: 'chronik_partitions_under_replicated{instance="b"}', values: "0 4x30" }
    alert_rule_test:
      - eval_time: 15m
        alertname: ChronikUnderReplicated
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "7 partitions lack a replica in sync"
              todo: "chronik cluster status"
  - name: transactions end, but for one
    interval: 1m
    input_series:
      - { series: 'chronik_last_stable_offset_age_seconds{instance="a"}', values: "0 60 0 600 0x30" }
      - { series: 'chronik_last_stable_offset_age_seconds{instance="b"}', values: "0+60x40" }
    alert_rule_test:
      - { eval_time: 20m, alertname: ChronikTransactionOpen }
      - eval_time: 30m
        alertname: ChronikTransactionOpen
        exp_alerts:
          - exp_labels: { severity: ticket, instance: b }
            exp_annotations:
              summary: "Readers of committed records wait for a transaction that has been open for 30m 0s"
              todo: "The log of b names partition and producer; chronik transaction why"
  - name: too few are in sync for acks=all
    interval: 1m
    input_series:
      - { series: 'chronik_partitions_under_min_isr{instance="a"}', values: "0 2x10" }
    alert_rule_test:
      - eval_time: 3m
        alertname: ChronikUnderMinIsr
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "2 partitions refuse acks=all: fewer than min.insync.replicas are in sync"
              todo: "chronik cluster status"
  - name: a disk fills up because retention is blocked
    interval: 1m
    input_series:
      - { series: 'chronik_log_dir_free_bytes{instance="a",dir="/data"}', values: "50x20 5x20" }
      - { series: 'chronik_log_dir_total_bytes{instance="a",dir="/data"}', values: "100x41" }
      - { series: 'chronik_retention_blocked_age_seconds{instance="a",topic="orders",reason="future_timestamp"}', values: "900+60x41" }
    alert_rule_test:
      - { eval_time: 20m, alertname: ChronikDiskFilling }
      - eval_time: 40m
        alertname: ChronikDiskFilling
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a, dir: /data }
            exp_annotations: { summary: "/data of a has 5% of its disk left", todo: "chronik topic list shows sizes" }
      - eval_time: 40m
        alertname: ChronikRetentionBlocked
        exp_alerts:
          - exp_labels: { severity: ticket, topic: orders, reason: future_timestamp }
            exp_annotations:
              summary: "Retention cannot delete old segments of orders: future_timestamp"
              todo: "docs/operate/metrics.md explains the reasons"
  - name: dead letters wait briefly for one topic, and for changing reasons for another
    interval: 1m
    input_series:
      - { series: 'chronik_share_dead_letters_blocked{instance="a",group="mail",topic="dlq.mail",reason="unavailable"}', values: "_x4 1 1 stale" }
      - { series: 'chronik_share_dead_letters_blocked{instance="a",group="workers",topic="dlq.jobs",reason="missing"}', values: "2 2 2 stale" }
      - { series: 'chronik_share_dead_letters_blocked{instance="a",group="workers",topic="dlq.jobs",reason="not_enabled"}', values: "_x3 3x10" }
    alert_rule_test:
      - { eval_time: 4m, alertname: ChronikDeadLettersBlocked }
      - eval_time: 5m
        alertname: ChronikDeadLettersBlocked
        exp_alerts:
          - exp_labels: { severity: page, group: workers, topic: dlq.jobs }
            exp_annotations:
              summary: "3 dead letters of group workers cannot be written to dlq.jobs: its queue will stop"
              todo: "chronik doctor"
  - name: the object store fails once for one broker, and for good for another
    interval: 1m
    input_series:
      - { series: 'chronik_tier_store_failures_total{instance="a"}', values: "0 1x30" }
      - { series: 'chronik_tier_store_failures_total{instance="b"}', values: "0+2x30" }
    alert_rule_test:
      - eval_time: 20m
        alertname: ChronikObjectStoreFailing
        exp_alerts:
          - exp_labels: { severity: page, instance: b }
            exp_annotations:
              summary: "Requests of b to the object store keep failing: its disks will fill"
              todo: "chronik tier status"
  - name: a controller that is no broker stays away
    interval: 1m
    input_series:
      - { series: 'chronik_quorum_voters_behind{instance="a"}', values: "0 1x20" }
      - { series: 'chronik_quorum_voters_behind{instance="b"}', values: "0x21" }
    alert_rule_test:
      - eval_time: 15m
        alertname: ChronikVoterBehind
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "1 voters are down or not catching up: the quorum can bear fewer failures"
              todo: "chronik cluster status"
  - name: the catalog loses segments of a topic that two brokers lead
    interval: 1m
    input_series:
      - { series: 'chronik_tier_unlisted_offsets{instance="a",topic="orders"}', values: "0 100x10" }
      - { series: 'chronik_tier_unlisted_offsets{instance="b",topic="orders"}', values: "0 20x10" }
      - { series: 'chronik_tier_unlisted_offsets{instance="b",topic="mail"}', values: "0x11" }
    alert_rule_test:
      - eval_time: 10m
        alertname: ChronikRemoteSegmentsLost
        exp_alerts:
          - exp_labels: { severity: page, topic: orders }
            exp_annotations:
              summary: "The catalog has lost segments of orders: 120 offsets cannot be read"
              todo: "Delete nothing in the bucket; chronik tier rebuild"
