module.exports = {
  apps: [
    {
      name: 'worker',
      script: 'dist/worker.js',
      args: ['--concurrency=10'],
      instances: 2,
      kill_timeout: 35_000,
      // This exit code means that the configuration is invalid, which a restart cannot fix.
      stop_exit_codes: [64],
    },
  ],
};
