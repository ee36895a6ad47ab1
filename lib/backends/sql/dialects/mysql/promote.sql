-- Makes rows ready whose delay or lease has expired. An expired lease counts as an attempt.
-- The order of the assignments matters, because each sees those before it.
-- An invalid counter is left as it is, so that the decoder rejects it.
update kinetis_queue_jobs force index (primary)
set
  attempts = case when state = 2 and attempts between 0 and 9007199254740990 then attempts + 1 else attempts end,
  serial = kinetis_next_serial(),
  `rank` = case when state = 2 then priority else `rank` end,
  token = null,
  state = 0
where seq in (:seqs);
