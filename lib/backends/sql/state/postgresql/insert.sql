-- Creates records, and fails if a row exists. It reads nothing and locks only the new rows, so it is safe in the
-- application's transaction. Result: now.
with created as (
  insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
  select
    kind, name, version, kinetis_now(), coalesce(due_at, kinetis_now() + due_in_ms),
    coalesce(expires_at, kinetis_now() + expires_in_ms), list_group, list_position, value
  from unnest(
    :kind::text[], :name::text[], :version::text[], :dueAt::bigint[], :dueInMs::bigint[], :expiresAt::bigint[],
    :expiresInMs::bigint[], :group::text[], :position::bigint[], :value::text[]
  ) as given (kind, name, version, due_at, due_in_ms, expires_at, expires_in_ms, list_group, list_position, value)
)
select kinetis_now() as now;
