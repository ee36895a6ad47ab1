-- Returns how long this connection waits for the disk at a commit.
pragma synchronous;
