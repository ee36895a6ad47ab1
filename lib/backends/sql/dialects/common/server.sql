-- name: now
-- Returns the database's clock, in milliseconds since 1970.
select kinetis_now() as now;

-- name: schemaVersion
-- Returns the version of the tables. Fails if there are none.
select max(version) as version from kinetis_queue_schema;
