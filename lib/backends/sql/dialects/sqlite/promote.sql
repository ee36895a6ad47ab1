-- Makes jobs ready whose delay or lease has expired, oldest first. An expired lease counts as an attempt.
-- An invalid counter is left as it is, so that the decoder rejects it.
update kinetis_queue_jobs
set
  attempts = iif(state = 2 and typeof(attempts) = 'integer' and attempts >= 0, attempts + 1, attempts),
  serial = kinetis_next_serial(),
  rank = iif(state = 2, priority, rank),
  token = null,
  state = 0
where seq in (
  select seq from kinetis_queue_jobs
  where queue = :queue and state > 0 and due_at <= kinetis_now()
  order by due_at
  limit +:limit
);
