-- It does not affect any row, but fails without the permission to create records.
insert into kinetis_queue_state_records (kind, name, version, updated_at, value)
select '', '', '', 0, '' from (select 0 as never) as no_row where never = 1;
