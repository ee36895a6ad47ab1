# Metric names follow the Prometheus exporter of OpenTelemetry for JavaScript. The OpenTelemetry Collector and the
# OTLP receiver of Prometheus append the unit to gauge names, so `(_seconds)?` matches both forms.
# Every worker reports the gauges of its queues, so aggregate gauges with max, never with sum.
groups:
  - name: kinetis-queue
    rules:
      - alert: QueueWaitsTooLong
        expr: >
          max by (kinetis_queue_connection, messaging_destination_name)
          ({__name__=~"kinetis_queue_queue_oldest_age(_seconds)?"}) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: the oldest job has waited for {{ $value | humanizeDuration }}'
          description: Workers are too slow, stuck or not running, or the queue is paused.

      - alert: QueueHoldsManyJobs
        expr: >
          max by (kinetis_queue_connection, messaging_destination_name) (kinetis_queue_queue_waiting) > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: {{ $value }} jobs are ready'
          description: The backlog is large. Use this alert on backends that do not report the age of the oldest job.

      - alert: QueueWithoutWorker
        expr: >
          sum by (kinetis_queue_connection, messaging_destination_name)
          (increase(messaging_client_sent_messages_total{kinetis_queue_outcome="stored"}[15m])) > 0
          unless
          sum by (kinetis_queue_connection, messaging_destination_name)
          (increase(messaging_client_consumed_messages_total[15m])) > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: jobs are pushed but none are processed'
          description: No worker processes this queue, all workers are stuck, or the queue is paused. Widen the window if jobs run or are delayed for more than 15 minutes.

      # increase() misses a new series that starts at 1. `unless ... offset` catches that first failure.
      - alert: QueueJobsFailed
        expr: >
          sum by (kinetis_queue_connection, messaging_destination_name, kinetis_queue_job_name) (
          increase(messaging_client_consumed_messages_total{kinetis_queue_outcome="failed"}[5m]) > 0
          or
          (messaging_client_consumed_messages_total{kinetis_queue_outcome="failed"}
          unless messaging_client_consumed_messages_total{kinetis_queue_outcome="failed"} offset 5m)
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: {{ $labels.kinetis_queue_job_name }} failed permanently'
          description: Inspect the jobs with kinetis-queue failed list, fix the cause, and retry them.

      - alert: QueueAttemptsFail
        expr: >
          sum by (kinetis_queue_connection, messaging_destination_name)
          (rate(messaging_client_consumed_messages_total{kinetis_queue_outcome="released"}[15m]))
          /
          sum by (kinetis_queue_connection, messaging_destination_name)
          (rate(messaging_client_consumed_messages_total[15m]))
          > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: {{ $value | humanizePercentage }} of attempts fail and are retried'
          description: A service that the jobs depend on is probably down.

      - alert: QueueSettlementsLost
        expr: >
          sum by (kinetis_queue_connection, messaging_destination_name, kinetis_queue_job_name) (
          increase(kinetis_queue_settlements_lost_total[15m]) > 0
          or
          (kinetis_queue_settlements_lost_total
          unless kinetis_queue_settlements_lost_total offset 15m)
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: {{ $labels.kinetis_queue_job_name }} may have run twice'
          description: The lease expired while the job was running. Check for a blocked event loop, or increase leaseSeconds.

      - alert: QueueSettlementsUnknown
        expr: >
          sum by (kinetis_queue_connection, messaging_destination_name, kinetis_queue_job_name) (
          increase(kinetis_queue_settlements_unknown_total[15m]) > 0
          or
          (kinetis_queue_settlements_unknown_total
          unless kinetis_queue_settlements_unknown_total offset 15m)
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: {{ $labels.kinetis_queue_job_name }} may run again'
          description: The server did not confirm the result of the job. Check for an outage.

      - alert: QueuePushesFail
        expr: >
          sum by (kinetis_queue_connection, messaging_destination_name) (
          increase(messaging_client_sent_messages_total{kinetis_queue_outcome=~"refused|unknown"}[5m]) > 0
          or
          (messaging_client_sent_messages_total{kinetis_queue_outcome=~"refused|unknown"}
          unless messaging_client_sent_messages_total{kinetis_queue_outcome=~"refused|unknown"} offset 5m)
          ) > 0
        labels:
          severity: critical
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: pushes are rejected or get no response'
          description: The server is down, full or read-only, or the user lacks permissions.

      - alert: QueueItemsMalformed
        expr: >
          sum by (kinetis_queue_connection, messaging_destination_name, kinetis_queue_disposition) (
          increase(kinetis_queue_items_malformed_total[15m]) > 0
          or
          (kinetis_queue_items_malformed_total
          unless kinetis_queue_items_malformed_total offset 15m)
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.messaging_destination_name }}: received a malformed message ({{ $labels.kinetis_queue_disposition }})'
          description: A message could not be decoded as a job. Check the failed jobs or the dead-letter queue, and find out what wrote it.
