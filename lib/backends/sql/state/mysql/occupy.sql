-- Locks records in the order of the list, including absent ones, for which it inserts an expired row.
-- The list of values is repeated for each record.
insert into kinetis_queue_state_records (kind, name, version, updated_at, expires_at, value)
values (:kind, :name, '', 0, 0, '')
on duplicate key update updated_at = updated_at;
