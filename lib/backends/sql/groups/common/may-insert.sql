-- It does not affect any row, but fails without the permission to add groups.
insert into kinetis_queue_groups (group_name, queue, due_at, turn)
select '', '', 0, 0 from (select 0 as never) as no_row where never = 1;
