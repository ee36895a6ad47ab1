-- Makes a delayed job of a group due now. The `coalesce` is explained in remove-job.sql.
update kinetis_queue_jobs
set due_at = kinetis_group_timed() + kinetis_now()
where seq = :seq and id = :id and coalesce(group_state, 2) = 1 and due_at > kinetis_group_timed() + kinetis_now();
