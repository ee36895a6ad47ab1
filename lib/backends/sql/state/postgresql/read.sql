-- Returns the records that exist and have not expired, in any order. The limit forces one index lookup for each name.
select records.* from unnest(:names::text[]) as given (name)
cross join lateral (
  select name, version, value, updated_at, kinetis_now() as now
  from kinetis_queue_state_records
  where kind = :kind and name = given.name and (expires_at is null or expires_at > kinetis_now())
  limit 1
) as records;
