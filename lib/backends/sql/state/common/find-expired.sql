-- Returns the records that expired first, without a lock.
select kind, name from kinetis_queue_state_records where expires_at <= kinetis_now() order by expires_at limit :limit;
