-- Looks records up by name or by group, and returns a row for each query whose record does not have the known version.
-- place counts from 0. The limits force one index lookup for each query. The redundant ranges are explained in next-due.sql.
select place - 1 as place, records.name, version, value, updated_at, kinetis_now() as now
from unnest((select :kind::text[]), (select :name::text[]), (select :known::text[]), (select :group::text[]))
  with ordinality as given (kind, name, known, list_group, place)
left join lateral (
  select name, version, value, updated_at from kinetis_queue_state_records
  where kind = given.kind and name = given.name and (expires_at is null or expires_at > kinetis_now())
  union all (
    select name, version, value, updated_at from kinetis_queue_state_records
    where
      given.list_group is not null and kind = given.kind and list_group = given.list_group
      and list_group between given.list_group and given.list_group and kind between given.kind and given.kind
      and (expires_at is null or expires_at > kinetis_now())
    order by list_position, name
    limit 1
  )
  limit 1
) as records on true
where version is distinct from known;
