-- Marks a job as completed by replacing its body, if its row has not changed hands. It runs in the application's transaction.
-- Nothing else changes the serial of a leased job, so a higher one shows that the mark was committed.
update kinetis_queue_jobs
set body = :body, v = :v, serial = serial + 1
where seq = :seq and coalesce(token, '') = :token and serial = :serial;
