-- Requeues a job, if its lease still holds. It keeps its place in the order.
-- Without a new rank, a job falls back to its priority, because a rank applies to one delivery only.
-- state: 0 (ready) or 1 (delayed). attempts, deferrals, graceRounds, rank: null means no change.
update kinetis_queue_jobs
set
  state = :state,
  due_at = kinetis_now() + :delayMs,
  attempts = coalesce(:attempts, attempts),
  deferrals = coalesce(:deferrals, deferrals),
  grace_rounds = coalesce(:graceRounds, grace_rounds),
  rank = coalesce(:rank, priority),
  serial = kinetis_next_serial(),
  token = null
where seq = :seq and token = :token;
