-- Like common/complete.sql, for values that arrive as text.
update kinetis_queue_jobs
set body = :body::text, v = :v::bigint, serial = serial + 1
where seq = :seq::bigint and coalesce(token, '') = :token::text and serial = :serial::bigint and stored_at <> -serial;
