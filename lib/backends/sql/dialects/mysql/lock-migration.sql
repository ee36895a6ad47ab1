-- Waits until no other process is migrating.
select get_lock(:name, :seconds) as held;
