-- Moves up the groups with ready jobs that a new rate lets start sooner. The others are corrected when they get a job.
-- fullAt, dueAt: the latest times under the new rate. slackMs: how long before full_at a job may start.
update kinetis_queue_groups as turns /*if mysql: force index (kinetis_queue_groups_turn) */
set
  full_at = case when full_at > :fullAt then :fullAt else full_at end,
  due_at = case
    when full_at >= :fullAt then :dueAt
    when full_at - :slackMs > :now then round(full_at - :slackMs)
    else :now
  end
where
  queue = :queue and group_name <> '' and due_at > :now and due_at > paused_until
  and (due_at > :dueAt or due_at > full_at - :slackMs + 1)
  and (
    select 1 from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 0 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    limit 1
  ) = 1;
