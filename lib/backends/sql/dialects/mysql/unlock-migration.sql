-- Releases the migration lock.
select release_lock(:name) as released;
