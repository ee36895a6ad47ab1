-- Finds the groups with ready jobs again, after a schema diff has dropped their tables.
insert into kinetis_queue_group_arrivals (queue, group_name)
select distinct queue, group_name from kinetis_queue_jobs where group_state = 0;
