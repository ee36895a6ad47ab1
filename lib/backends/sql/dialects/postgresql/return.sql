-- Requeues jobs, if their leases still hold. They keep their places in the order.
-- Without a new rank, a job falls back to its priority, because a rank applies to one delivery only.
-- state: 0 (ready) or 1 (delayed). attempts, deferrals, graceRounds, rank: null means no change.
-- Result: seq and token of the jobs that were requeued.
update kinetis_queue_jobs as jobs
set
  state = given.state,
  due_at = kinetis_now() + given.delay_ms,
  attempts = coalesce(given.attempts, jobs.attempts),
  deferrals = coalesce(given.deferrals, jobs.deferrals),
  grace_rounds = coalesce(given.grace_rounds, jobs.grace_rounds),
  rank = coalesce(given.rank, jobs.priority),
  serial = case when jobs.serial between 0 and 9007199254740990 then jobs.serial + 1 else jobs.serial end,
  token = null
from unnest(
  :seq::bigint[], :token::text[], :state::smallint[], :delayMs::bigint[], :attempts::bigint[], :deferrals::bigint[],
  :graceRounds::bigint[], :rank::integer[]
) as given (seq, token, state, delay_ms, attempts, deferrals, grace_rounds, rank)
where
  jobs.seq = any (:seq::bigint[]) and jobs.seq = given.seq and jobs.token = given.token
  and (select set_config('lock_timeout', '25ms', true)) is not null
returning jobs.seq, given.token;
