overrides:
  bullmq: link:./bullmq-shim
