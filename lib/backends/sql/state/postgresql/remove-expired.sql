-- Deletes a batch of expired records. It skips locked rows, and writes nothing if no record has expired.
delete from kinetis_queue_state_records
where ctid = any (array(
  select ctid from kinetis_queue_state_records
  where expires_at <= kinetis_now()
  order by expires_at
  limit (select :limit::bigint)
  for update skip locked
));
