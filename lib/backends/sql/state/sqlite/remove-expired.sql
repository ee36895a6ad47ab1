-- Deletes a batch of expired records.
delete from kinetis_queue_state_records
where rowid in (
  select rowid from kinetis_queue_state_records where expires_at <= kinetis_now() order by expires_at limit :limit
);
