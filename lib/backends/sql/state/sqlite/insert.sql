-- Creates records, and fails if a row exists. As one statement, it needs no savepoint in the application's transaction.
-- given: a JSON list of objects with the values of create.sql.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
select
  value ->> 'kind', value ->> 'name', value ->> 'version', :now, coalesce(value ->> 'dueAt', :now + (value ->> 'dueInMs')),
  coalesce(value ->> 'expiresAt', :now + (value ->> 'expiresInMs')), value ->> 'group', value ->> 'position', value ->> 'value'
from json_each(:given);
