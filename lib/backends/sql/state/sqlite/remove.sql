-- Deletes a record, if it has the expected version.
delete from kinetis_queue_state_records
where kind = :kind and name = :name and version = :ifVersion and (expires_at is null or expires_at > :now);
