-- Leases those of the jobs that are still ready, with or without a group. Rows that are locked are skipped.
-- leaseSeconds: the lease of a job that has none of its own. Result: the leased rows, in any order.
update kinetis_queue_jobs /*if mysql: force index (primary) */
set
  state = 2,
  group_state = case when group_name is not null then 2 end,
  token = :token,
  serial = case when serial between 0 and 9007199254740990 then serial + 1 else serial end,
  due_at = kinetis_now() + case when group_name is null then 0 else kinetis_group_timed() end + round(
    1000 * case when lease_seconds > 0 and lease_seconds < 1e12 then lease_seconds else :leaseSeconds end
  )
where
  /*if mysql sqlite: kinetis_seq_is_given() */
  /*if postgresql: seq = any (array(
    select seq from kinetis_queue_jobs
    where kinetis_seq_is_given() and (state = 0 or group_state = 0) is true
    for update skip locked
  )) */
/*if postgresql sqlite: returning
  seq, queue, id, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, group_name */;
