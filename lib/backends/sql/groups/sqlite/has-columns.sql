-- Returns whether the table of jobs has the columns of groups. It fails on tables before version 3.
select exists (select 1 from pragma_table_info('kinetis_queue_jobs') where name = 'group_state') as present
where not exists (select 1 from kinetis_queue_groups where false);
