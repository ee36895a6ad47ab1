-- Requeues jobs whose leases are known to hold. They keep their places in the order.
-- Without a new rank, a job falls back to its priority, because a rank applies to one delivery only.
-- given: a JSON list of { seq, state (0 or 1), delayMs, attempts, deferrals, graceRounds, rank }. Null means no change.
update json_table(
  :given, '$[*]' columns (
    seq bigint path '$.seq',
    state tinyint path '$.state',
    delay_ms bigint path '$.delayMs',
    attempts bigint path '$.attempts',
    deferrals bigint path '$.deferrals',
    grace_rounds bigint path '$.graceRounds',
    `rank` integer path '$.rank'
  )
) as given
straight_join kinetis_queue_jobs jobs force index (primary) on jobs.seq = given.seq
set
  jobs.state = given.state,
  jobs.due_at = kinetis_now() + given.delay_ms,
  jobs.attempts = coalesce(given.attempts, jobs.attempts),
  jobs.deferrals = coalesce(given.deferrals, jobs.deferrals),
  jobs.grace_rounds = coalesce(given.grace_rounds, jobs.grace_rounds),
  jobs.`rank` = coalesce(given.`rank`, jobs.priority),
  jobs.serial = case when jobs.serial between 0 and 9007199254740990 then jobs.serial + 1 else jobs.serial end,
  jobs.token = null;
