-- Extends leases that still hold, to ms from now. Result: seq and token of the jobs that were extended.
update kinetis_queue_jobs as jobs
set due_at = kinetis_now() + given.ms
from unnest(:seq::bigint[], :token::text[], :ms::bigint[]) as given (seq, token, ms)
where
  jobs.seq = any (:seq::bigint[]) and jobs.seq = given.seq and jobs.token = given.token
  and (select set_config('lock_timeout', '25ms', true)) is not null
returning jobs.seq, given.token;
