-- Returns the database's text encoding.
select current_setting('server_encoding') as encoding;
