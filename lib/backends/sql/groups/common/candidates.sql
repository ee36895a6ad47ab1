-- Returns the groups whose turn is next, without those that have `concurrency` reserved jobs. 0 means no limit.
-- first_seq, second_seq: the first two ready jobs. holder_seq, holder_due_at: the job that holds an ordered group.
select
  turns.group_name, turns.due_at, turns.turn, turns.full_at, turns.paused_until, turns.held_by,
  (
    select seq from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 0 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    order by /*if mysql: group_state, jobs.queue, jobs.group_name, */ jobs.rank desc, seq
    limit 1
  ) as first_seq,
  (
    select seq from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 0 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    order by /*if mysql: group_state, jobs.queue, jobs.group_name, */ jobs.rank desc, seq
    limit 1 offset 1
  ) as second_seq,
  case when :concurrency > 1 then (
    select count(*) from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 2 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
  ) end as running,
  case when turns.held_by is not null then (
    select seq from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
    where id = turns.held_by and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    limit 1
  ) end as holder_seq,
  case when turns.held_by is not null then (
    select jobs.due_at from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
    where id = turns.held_by and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    limit 1
  ) end as holder_due_at
from kinetis_queue_groups turns /*if mysql: force index (kinetis_queue_groups_turn) */
where
  turns.queue = :queue and turns.due_at <= :now and turns.group_name <> ''
  and (
    :concurrency = 0 or :concurrency > (
      select count(*) from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 2 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    )
  )
order by turns.due_at, turns.turn
limit /*if sqlite: + */ :limit;
