-- Marks a job as completed by replacing its body, unless its row has changed hands or prevent-completion.sql has run.
-- It runs in the application's transaction.
-- Nothing else changes the serial of a leased job, so a higher one shows that the mark was committed.
update kinetis_queue_jobs
set body = :body, v = :v, serial = serial + 1
where seq = :seq and coalesce(token, '') = :token and serial = :serial and stored_at <> -serial;
