-- Returns the records that exist and have not expired, in any order. given: a JSON list of names.
select name, version, records.value, updated_at, kinetis_now() as now
from json_each(:given) as given
cross join kinetis_queue_state_records as records on kind = :kind and name = given.value
where expires_at is null or expires_at > kinetis_now();
