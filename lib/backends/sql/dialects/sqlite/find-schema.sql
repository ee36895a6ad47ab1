-- Returns a row if the table exists.
select 1 from sqlite_schema where type = 'table' and name = :table;
