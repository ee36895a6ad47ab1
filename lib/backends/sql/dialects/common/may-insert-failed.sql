-- It does not affect any row, but fails without the permission to store failed jobs.
insert into kinetis_queue_failed_jobs (id, queue, body, cause, error, message, failed_at)
select '', '', '', '', '', '', 0 from (select 0 as never) as no_row where never = 1;
