-- name: now
-- Returns the database's clock, in milliseconds since 1970.
select kinetis_now() as now;

-- name: schemaVersions
-- Returns the versions of the applied migrations. Fails if there are no tables.
select version from kinetis_queue_schema;
