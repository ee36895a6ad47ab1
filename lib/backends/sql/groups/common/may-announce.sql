-- It does not affect any row, but fails without the permission to push grouped jobs.
insert into kinetis_queue_group_arrivals (queue, group_name)
select '', '' from (select 0 as never) as no_row where never = 1;
