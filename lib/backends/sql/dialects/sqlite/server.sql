-- name: findSchema
-- Returns a row if the table exists.
select 1 from sqlite_schema where type = 'table' and name = :table;

-- name: defaultSchema
-- SQLite has no schemas.
select null as schema_name;

-- name: findTables
-- Returns the tables whose names end with the suffix. Result: schema_name, table_name.
select null as schema_name, name as table_name from sqlite_schema
where type = 'table' and substr(name, -length(:suffix)) = :suffix
order by name;

-- name: durability
-- Returns how long this connection waits for the disk at a commit.
pragma synchronous;
