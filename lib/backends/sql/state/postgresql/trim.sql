-- Deletes a batch of records from the end of a group, back to a position and a name. It skips locked rows.
-- The redundant ranges are explained in next-due.sql.
delete from kinetis_queue_state_records
where ctid = any (array(
  select ctid from kinetis_queue_state_records
  where
    kind = :kind and list_group = :group and (list_position, name) >= (:position, :name)
    and list_position between (select :position::bigint) and (select 9007199254740991)
  order by list_position desc, name desc
  limit (select :limit::bigint)
  for update skip locked
));
