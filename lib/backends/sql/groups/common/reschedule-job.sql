-- Replaces the dialect's reschedule-job.sql for a grouped job. A reserve makes the job ready when it is due.
-- delayMs: includes kinetis_group_timed(), so the due_at of a ready job is always lower.
-- The last `coalesce` is explained in remove-job.sql.
update kinetis_queue_jobs /*if mysql: force index (primary) */
set
  due_at = case when :state = 0 and due_at < kinetis_now() + :delayMs then due_at else kinetis_now() + :delayMs end,
  group_state = case when :state = 0 then group_state else 1 end,
  body = coalesce(:body, body),
  serial = kinetis_next_serial()
where seq = :seq and id = :id and serial = :serial and coalesce(group_state, 2) <> 2;
