-- Deletes a grouped job that no worker has reserved.
-- With a bare `group_state`, stale statistics can make PostgreSQL read the whole index of groups.
delete from kinetis_queue_jobs where seq = :seq and id = :id and coalesce(group_state, 2) <> 2;
