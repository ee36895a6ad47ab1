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
