-- Makes a delayed job of a group due now.
update kinetis_queue_jobs
set due_at = kinetis_group_timed() + kinetis_now()
where seq = :seq and id = :id and group_state + 0 = 1 and due_at > kinetis_group_timed() + kinetis_now();
