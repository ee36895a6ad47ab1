-- name: findColumns
-- Returns whether the tables of migration 0006 exist, and which of the columns that the migrations leave to the queue.
select
  exists (select 1 from pragma_table_info('kinetis_queue_jobs'))
    and exists (select 1 from pragma_table_info('kinetis_queue_outcomes')) as is_migrated,
  exists (select 1 from pragma_table_info('kinetis_queue_jobs') where name = 'group_state') as has_groups,
  exists (select 1 from pragma_table_info('kinetis_queue_jobs') where name = 'claim') as has_claim;

-- name: addClaim
-- Adds the column that migration 0006 leaves to the queue.
alter table kinetis_queue_jobs add column claim text;

-- name: addName
-- Adds a column that migration 0003 leaves to the queue.
alter table kinetis_queue_jobs add column group_name text;

-- name: addState
-- Adds a column that migration 0003 leaves to the queue.
alter table kinetis_queue_jobs add column group_state integer;

-- name: addIndex
-- Adds the index that migration 0003 leaves to the queue.
create index kinetis_queue_jobs_group
  on kinetis_queue_jobs (group_state, queue, group_name, rank desc, seq) where group_state is not null;

-- name: clear
-- Deletes a batch of grouped jobs. state: 0 (ready) or 1 (delayed).
delete from kinetis_queue_jobs
where seq in (select seq from kinetis_queue_jobs where group_state = :state and queue = :queue /*if of group: and group_name = :group */ limit +:limit);
