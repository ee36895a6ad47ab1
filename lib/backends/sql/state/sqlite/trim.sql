-- Deletes a batch of records from the end of a group, back to a position and a name.
delete from kinetis_queue_state_records
where rowid in (
  select rowid from kinetis_queue_state_records
  where kind = :kind and list_group = :group and (list_position, name) >= (:position, :name)
  order by list_position desc, name desc
  limit :limit
);
