-- Returns the size in bytes that a statement must stay below on this connection, and the server's version.
select greatest(@@max_allowed_packet, @@net_buffer_length) as packet_bytes, version() as version;
