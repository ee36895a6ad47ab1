-- Adds a column that migration 0003 leaves to the queue.
alter table kinetis_queue_jobs add column group_name text;
