# promtool test rules: each alert with the series that fire it, and with those that do not.
rule_files:
  - ../../../docs/deploying/kinetis-queue.rules.yml
evaluation_interval: 1m

tests:
  - name: the oldest job waits, under the name of either exporter; the largest answer of all processes counts
    interval: 1m
    input_series:
      - series: 'kinetis_queue_queue_oldest_age{kinetis_queue_connection="default",messaging_destination_name="mail",instance="a"}'
        values: '0+60x30'
      - series: 'kinetis_queue_queue_oldest_age{kinetis_queue_connection="default",messaging_destination_name="mail",instance="b"}'
        values: '0x30'
      - series: 'kinetis_queue_queue_oldest_age_seconds{kinetis_queue_connection="ledger",messaging_destination_name="invoices"}'
        values: '0+60x30'
      - series: 'kinetis_queue_queue_oldest_age{kinetis_queue_connection="default",messaging_destination_name="quick"}'
        values: '4x30'
    alert_rule_test:
      - eval_time: 10m
        alertname: QueueWaitsTooLong
        exp_alerts: []
      - eval_time: 12m
        alertname: QueueWaitsTooLong
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
            exp_annotations:
              summary: 'Queue mail: the oldest job has waited for 12m 0s'
              description: Workers are too slow, stuck or not running, or the queue is paused.
          - exp_labels:
              severity: warning
              kinetis_queue_connection: ledger
              messaging_destination_name: invoices
            exp_annotations:
              summary: 'Queue invoices: the oldest job has waited for 12m 0s'
              description: Workers are too slow, stuck or not running, or the queue is paused.

  - name: many jobs are ready, and are counted once though two processes measure them
    interval: 1m
    input_series:
      - series: 'kinetis_queue_queue_waiting{kinetis_queue_connection="default",messaging_destination_name="mail",instance="a"}'
        values: '12000x20'
      - series: 'kinetis_queue_queue_waiting{kinetis_queue_connection="default",messaging_destination_name="mail",instance="b"}'
        values: '12000x20'
      - series: 'kinetis_queue_queue_waiting{kinetis_queue_connection="default",messaging_destination_name="quick",instance="a"}'
        values: '6000x20'
      - series: 'kinetis_queue_queue_waiting{kinetis_queue_connection="default",messaging_destination_name="quick",instance="b"}'
        values: '6000x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: QueueHoldsManyJobs
        exp_alerts: []
      - eval_time: 6m
        alertname: QueueHoldsManyJobs
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
            exp_annotations:
              summary: 'Queue mail: 12000 jobs are ready'
              description: The backlog is large. Use this alert on backends that do not report the age of the oldest job.

  - name: jobs are pushed and none ends; where workers end some nothing is said, nor where nothing is pushed
    interval: 1m
    input_series:
      - series: 'messaging_client_sent_messages_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_outcome="stored"}'
        values: '0+10x60'
      - series: 'messaging_client_sent_messages_total{kinetis_queue_connection="default",messaging_destination_name="quick",kinetis_queue_outcome="stored"}'
        values: '0+10x60'
      - series: 'messaging_client_consumed_messages_total{kinetis_queue_connection="default",messaging_destination_name="quick",kinetis_queue_outcome="succeeded"}'
        values: '0+9x60'
      - series: 'messaging_client_sent_messages_total{kinetis_queue_connection="default",messaging_destination_name="still",kinetis_queue_outcome="stored"}'
        values: '7x60'
    alert_rule_test:
      - eval_time: 10m
        alertname: QueueWithoutWorker
        exp_alerts: []
      - eval_time: 30m
        alertname: QueueWithoutWorker
        exp_alerts:
          - exp_labels:
              severity: critical
              kinetis_queue_connection: default
              messaging_destination_name: mail
            exp_annotations:
              summary: 'Queue mail: jobs are pushed but none are processed'
              description: No worker processes this queue, all workers are stuck, or the queue is paused. Widen the window if jobs run or are delayed for more than 15 minutes.

  - name: a job is given up on, for the first time in its process and again
    interval: 1m
    input_series:
      - series: 'messaging_client_consumed_messages_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_job_name="SendMail",kinetis_queue_outcome="failed",error_type="RangeError"}'
        values: '_x9 1x29 2x20'
      - series: 'messaging_client_consumed_messages_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_job_name="SendMail",kinetis_queue_outcome="succeeded"}'
        values: '0+5x60'
    alert_rule_test:
      - eval_time: 8m
        alertname: QueueJobsFailed
        exp_alerts: []
      - eval_time: 10m
        alertname: QueueJobsFailed
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
              kinetis_queue_job_name: SendMail
            exp_annotations:
              summary: 'Queue mail: SendMail failed permanently'
              description: Inspect the jobs with kinetis-queue failed list, fix the cause, and retry them.
      - eval_time: 25m
        alertname: QueueJobsFailed
        exp_alerts: []
      - eval_time: 40m
        alertname: QueueJobsFailed
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
              kinetis_queue_job_name: SendMail
            exp_annotations:
              summary: 'Queue mail: SendMail failed permanently'
              description: Inspect the jobs with kinetis-queue failed list, fix the cause, and retry them.
      - eval_time: 50m
        alertname: QueueJobsFailed
        exp_alerts: []

  - name: most attempts fail, on one queue of two
    interval: 1m
    input_series:
      - series: 'messaging_client_consumed_messages_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_job_name="SendMail",kinetis_queue_outcome="released"}'
        values: '0+8x60'
      - series: 'messaging_client_consumed_messages_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_job_name="SendMail",kinetis_queue_outcome="succeeded"}'
        values: '0+2x60'
      - series: 'messaging_client_consumed_messages_total{kinetis_queue_connection="default",messaging_destination_name="quick",kinetis_queue_outcome="released"}'
        values: '0+2x60'
      - series: 'messaging_client_consumed_messages_total{kinetis_queue_connection="default",messaging_destination_name="quick",kinetis_queue_outcome="succeeded"}'
        values: '0+8x60'
    alert_rule_test:
      - eval_time: 5m
        alertname: QueueAttemptsFail
        exp_alerts: []
      - eval_time: 30m
        alertname: QueueAttemptsFail
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
            exp_annotations:
              summary: 'Queue mail: 80% of attempts fail and are retried'
              description: A service that the jobs depend on is probably down.

  - name: a settlement is lost, the first of its process
    interval: 1m
    input_series:
      - series: 'kinetis_queue_settlements_lost_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_job_name="SendMail"}'
        values: '_x9 1x40'
    alert_rule_test:
      - eval_time: 8m
        alertname: QueueSettlementsLost
        exp_alerts: []
      - eval_time: 10m
        alertname: QueueSettlementsLost
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
              kinetis_queue_job_name: SendMail
            exp_annotations:
              summary: 'Queue mail: SendMail may have run twice'
              description: The lease expired while the job was running. Check for a blocked event loop, or increase leaseSeconds.
      - eval_time: 40m
        alertname: QueueSettlementsLost
        exp_alerts: []

  - name: a settlement is unknown, the first of its process
    interval: 1m
    input_series:
      - series: 'kinetis_queue_settlements_unknown_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_job_name="SendMail"}'
        values: '_x9 1x40'
    alert_rule_test:
      - eval_time: 8m
        alertname: QueueSettlementsUnknown
        exp_alerts: []
      - eval_time: 10m
        alertname: QueueSettlementsUnknown
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
              kinetis_queue_job_name: SendMail
            exp_annotations:
              summary: 'Queue mail: SendMail may run again'
              description: The server did not confirm the result of the job. Check for an outage.
      - eval_time: 40m
        alertname: QueueSettlementsUnknown
        exp_alerts: []

  - name: pushes are refused, which stored ones and duplicates are not
    interval: 1m
    input_series:
      - series: 'messaging_client_sent_messages_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_outcome="refused",error_type="ServerRefused"}'
        values: '_x9 1+1x10'
      - series: 'messaging_client_sent_messages_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_outcome="stored"}'
        values: '0+5x30'
      - series: 'messaging_client_sent_messages_total{kinetis_queue_connection="default",messaging_destination_name="quick",kinetis_queue_outcome="duplicate"}'
        values: '0+5x30'
    alert_rule_test:
      - eval_time: 8m
        alertname: QueuePushesFail
        exp_alerts: []
      - eval_time: 11m
        alertname: QueuePushesFail
        exp_alerts:
          - exp_labels:
              severity: critical
              kinetis_queue_connection: default
              messaging_destination_name: mail
            exp_annotations:
              summary: 'Queue mail: pushes are rejected or get no response'
              description: The server is down, full or read-only, or the user lacks permissions.

  - name: bytes that are no job, the first of its process
    interval: 1m
    input_series:
      - series: 'kinetis_queue_items_malformed_total{kinetis_queue_connection="default",messaging_destination_name="mail",kinetis_queue_disposition="failed-store"}'
        values: '_x9 1x40'
    alert_rule_test:
      - eval_time: 8m
        alertname: QueueItemsMalformed
        exp_alerts: []
      - eval_time: 10m
        alertname: QueueItemsMalformed
        exp_alerts:
          - exp_labels:
              severity: warning
              kinetis_queue_connection: default
              messaging_destination_name: mail
              kinetis_queue_disposition: failed-store
            exp_annotations:
              summary: 'Queue mail: received a malformed message (failed-store)'
              description: A message could not be decoded as a job. Check the failed jobs or the dead-letter queue, and find out what wrote it.
      - eval_time: 40m
        alertname: QueueItemsMalformed
        exp_alerts: []
