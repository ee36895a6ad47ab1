-- name: findSchema
-- Returns a row if the table exists.
select 1 from sqlite_schema where type = 'table' and name = :table;

-- name: durability
-- Returns how long this connection waits for the disk at a commit.
pragma synchronous;
