-- Returns a row for each query whose record does not have the known version. given: a JSON list of [kind, name, known, place].
select given.value ->> 3 as place, name, version, records.value, updated_at, kinetis_now() as now
from json_each(:given) as given
left join kinetis_queue_state_records as records
  on kind = given.value ->> 0 and name = given.value ->> 1 and (expires_at is null or expires_at > kinetis_now())
where version is not given.value ->> 2;
