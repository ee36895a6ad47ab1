-- Extends a lease that still holds, to ms from now.
update kinetis_queue_jobs
set due_at = kinetis_now() + :ms
where seq = :seq and token = :token;
