-- Deletes jobs, if their leases still hold. Result: seq and token of the jobs that were deleted.
-- Every settlement names its rows with `seq = any`. A vacuum under an old snapshot records the table as empty, and a join
-- alone would then read the whole primary key. `is true` makes the list a hash lookup instead of a join.
-- Every settlement also gives up quickly on a locked row, so that the rest of its batch can be sent again without that row.
delete from kinetis_queue_jobs
where
  seq = any (:seq::bigint[])
  and ((seq, token) in (select * from unnest(:seq::bigint[], :token::text[]))) is true
  and (select set_config('lock_timeout', '25ms', true)) is not null
returning seq, token;
