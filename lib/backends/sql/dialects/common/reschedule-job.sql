-- Gives a waiting job a new delay, unless its row has changed since it was read. body: null means no change.
-- state: 0 (ready) or 1 (delayed). Without a delay, a job that is due keeps its time.
update kinetis_queue_jobs /*if mysql: force index (primary) */
set
  due_at = case when :state = 0 and due_at < kinetis_now() then due_at else kinetis_now() + :delayMs end,
  state = :state,
  body = coalesce(:body, body),
  serial = kinetis_next_serial()
where seq = :seq and id = :id and serial = :serial and state <> 2;
