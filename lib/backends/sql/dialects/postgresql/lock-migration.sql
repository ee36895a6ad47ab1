-- Waits until no other process is migrating. The lock lasts until the transaction ends.
select pg_advisory_xact_lock(hashtext('kinetis_queue_schema'));
