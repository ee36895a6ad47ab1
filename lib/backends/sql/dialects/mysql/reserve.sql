-- Leases the rows that pick-ready.sql has locked. `rank` is kept until the job is requeued, but has no further effect.
-- leaseSeconds: the lease of a job that has none of its own.
update kinetis_queue_jobs force index (primary)
set
  state = 2,
  token = :token,
  serial = kinetis_next_serial(),
  due_at = kinetis_now() + round(
    1000 * case when lease_seconds > 0 and lease_seconds < 1e12 then lease_seconds else :leaseSeconds end
  )
where seq in (:seqs);
