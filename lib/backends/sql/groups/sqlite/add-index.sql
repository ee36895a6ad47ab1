-- Adds the index that migration 0003 leaves to the queue.
create index kinetis_queue_jobs_group
  on kinetis_queue_jobs (group_state, queue, group_name, rank desc, seq) where group_state is not null;
