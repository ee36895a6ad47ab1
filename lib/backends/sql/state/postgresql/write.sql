-- Applies conditional writes. A write without a version deletes its record.
-- It locks all existing rows in the order of the lists, and only then inserts the new ones in that order.
-- Rows are replaced by an upsert, which always uses the primary key.
-- Each list is joined by record separators (U+001E), which needs no escaping. A null is empty.
-- The subqueries hide the length of the lists. The server would otherwise plan every small batch again.
-- lockWaitMs: the longest wait for a row, after which the batch is sent again in parts.
-- Result: now, and the places of the writes that were not applied, counted from 1 and separated by commas.
with
  found as materialized (
    select
      given.*,
      stored.version is not null as has_row,
      if_version is not distinct from (
        case when stored.expires_at <= kinetis_now() then null else stored.version end
      ) as matches
    from unnest(
      (select string_to_array(:kind, e'\x1e', '')),
      (select string_to_array(:name, e'\x1e', '')),
      (select string_to_array(:ifVersion, e'\x1e', '')),
      (select string_to_array(:version, e'\x1e', '')),
      (select string_to_array(:dueAt, e'\x1e', '')::bigint[]),
      (select string_to_array(:dueInMs, e'\x1e', '')::bigint[]),
      (select string_to_array(:expiresAt, e'\x1e', '')::bigint[]),
      (select string_to_array(:expiresInMs, e'\x1e', '')::bigint[]),
      (select string_to_array(:group, e'\x1e', '')),
      (select string_to_array(:position, e'\x1e', '')::bigint[]),
      (select string_to_array(:value, e'\x1e'))
    ) with ordinality as given (
      kind, name, if_version, version, due_at, due_in_ms, expires_at, expires_in_ms, list_group, list_position, value, place
    )
    left join lateral (
      select version, expires_at from kinetis_queue_state_records where kind = given.kind and name = given.name for update
    ) as stored on true
    where (select set_config('lock_timeout', :lockWaitMs::text, true)) is not null
  ),
  puts as materialized (
    select
      kind, name, version, kinetis_now() as updated_at, coalesce(due_at, kinetis_now() + due_in_ms) as due_at,
      coalesce(expires_at, kinetis_now() + expires_in_ms) as expires_at, list_group, list_position,
      coalesce(value, '') as value, has_row
    from found
    where matches and version is not null and (select count(*) from found) > 0
  ),
  created as (
    insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
    select kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value from puts where not has_row
    on conflict (kind, name) do nothing
    returning kind, name
  ),
  replaced as (
    insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
    select kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value from puts where has_row
    on conflict (kind, name) do update set
      version = excluded.version, updated_at = excluded.updated_at, due_at = excluded.due_at,
      expires_at = excluded.expires_at, list_group = excluded.list_group, list_position = excluded.list_position,
      value = excluded.value
  ),
  removed as (
    delete from kinetis_queue_state_records as records
    using found
    where found.matches and found.version is null and records.kind = found.kind and records.name = found.name
  )
select kinetis_now() as now, string_agg(place::text, ',') as conflicts
from found
where not matches or (not has_row and (kind, name) not in (select * from created));
