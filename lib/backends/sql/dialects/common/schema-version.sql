-- Returns the version of the tables. Fails if there are none.
select max(version) as version from kinetis_queue_schema;
