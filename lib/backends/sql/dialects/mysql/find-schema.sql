-- Returns a row if the table exists.
select 1 as present from information_schema.tables where table_schema = coalesce(:schema, database()) and table_name = :table;
