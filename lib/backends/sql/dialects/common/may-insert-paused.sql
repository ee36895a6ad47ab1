-- It does not affect any row, but fails without the permission to pause queues.
insert into kinetis_queue_paused_queues (queue, paused_at)
select '', 0 from (select 0 as never) as no_row where never = 1;
