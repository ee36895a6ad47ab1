-- name: clear
-- Deletes a batch of grouped jobs. state: 0 (ready) or 1 (delayed).
delete from kinetis_queue_jobs where group_state = :state and queue = :queue limit :limit;

-- name: clearOfGroup
-- Deletes a batch of one group's jobs. state: 0 (ready) or 1 (delayed).
-- A delete with a limit cannot name its index, and for a large group the server would read the whole queue in each batch.
delete kinetis_queue_jobs
from (
  select seq as wanted from kinetis_queue_jobs jobs force index (kinetis_queue_jobs_group)
  where group_state = :state and queue = :queue and group_name = :group
  limit :limit
  for update
) as picked
straight_join kinetis_queue_jobs force index (primary) on seq = picked.wanted
where group_state = :state;

-- name: leaseUngrouped
-- Leases the first jobs without a group, and charges them to the queue's own row as afterStarts() does. It leases none
-- unless `limit` jobs still fit. MariaDB locks the queue's row first, because its whole primary key is given.
-- The jobs start after any wait for the lock, so they are not charged at the time when the statement began.
-- The modulo removes a change of daylight saving time from the length of that wait.
-- lastTurn: the queue's last turn when its limits were checked. maxTurn: the last turn that they allowed.
-- intervalMs: 0 without a rate.
update kinetis_queue_groups own
straight_join (
  select seq as wanted, count(*) over () as total
  from (
    select seq from kinetis_queue_jobs ready force index (kinetis_queue_jobs_ready)
    where queue = :queue and state = 0
    order by ready.rank desc, seq
    limit :limit
    for update skip locked
  ) as first_jobs
) as picked
straight_join kinetis_queue_jobs jobs force index (primary) on jobs.seq = picked.wanted
set
  own.last_turn = own.last_turn + picked.total,
  own.full_at = case when :intervalMs = 0 then own.full_at else
    greatest(
      own.full_at,
      kinetis_now() + greatest(timestampdiff(microsecond, now(6), sysdate(6)) div 1000, 0) % 60000 - sign(own.full_at) * :graceMs
    ) + picked.total * :intervalMs
  end,
  jobs.state = 2,
  jobs.token = :token,
  jobs.serial = kinetis_next_serial(),
  jobs.due_at = kinetis_now() + round(
    1000 * case when lease_seconds > 0 and lease_seconds < 1e12 then lease_seconds else :leaseSeconds end
  )
where
  own.group_name = '' and own.queue = :queue and own.last_turn between :lastTurn and :maxTurn - :limit
  and own.paused_until <= kinetis_now() and jobs.state = 0;

-- name: justLeased
-- Returns the `limit` jobs that `leaseUngrouped` has leased. The newest leases usually end last, so it reads few others.
select seq, queue, id, jobs.rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body
from kinetis_queue_jobs jobs force index (kinetis_queue_jobs_due)
where queue = :queue and state = 2 and due_at < kinetis_group_ready() and token = :token
order by due_at desc
limit :limit;
