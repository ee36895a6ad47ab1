-- Notifies listening workers that a queue has work. Inside a transaction, they are notified at the commit.
select pg_notify(:channel, :queue);
