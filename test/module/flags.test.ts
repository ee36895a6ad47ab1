// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { QueueConfigurationException } from '../../lib/index.js';
import { readFlags } from '../../lib/module/configuration/flags.js';
import { WORKER_OPTIONS, workerHelp } from '../../lib/module/configuration/worker-options.js';
import { mentions } from '../support/mentions.js';

describe('flags', () => {
  test.each([
    [[], {}],
    [['--queue=mail,default'], { queues: ['mail', 'default'] }],
    [['--queue', 'mail, default'], { queues: ['mail', 'default'] }],
    [['--connection=ledger'], { connection: 'ledger' }],
    [['--concurrency', '10'], { concurrency: 10 }],
    [['--prefetch=500'], { prefetch: 500 }],
    [['--max-attempts=0'], { maxAttempts: 0 }],
    [['--poll-timeout=0.5'], { pollTimeoutSeconds: 0.5 }],
    [['--shutdown-timeout=0'], { shutdownTimeoutSeconds: 0 }],
    [['--max-connection-failures=3'], { maxConnectionFailures: 3 }],
    [
      ['--max-jobs=1', '--max-time=3600', '--max-memory=256'],
      { maxJobs: 1, maxTimeSeconds: 3600, maxMemoryMb: 256 },
    ],
    [['--once'], { once: true }],
    [['--no-renew'], { renewLeases: false }],
    [['--worker-name=web 1'], { name: 'web 1' }],
    [['--health-port=0'], { healthPort: 0 }],
  ])('%j', (argv, given) => {
    expect(readFlags(WORKER_OPTIONS, argv)).toEqual({ help: false, given });
  });

  test.each([[['--help']], [['-h']], [['--once', '--help']]])('%j asks for help', (argv) => {
    expect(readFlags(WORKER_OPTIONS, argv).help).toBe(true);
  });

  test.each([
    [['--concurency=2'], ['--concurency', '--concurrency']],
    [['--queues=mail'], ['--queues', '--queue']],
    [['--verbose'], ['--verbose', '--help']],
    [['--env-file=.env'], ['node --env-file=.env']],
    [['-q', 'mail'], ['-q']],
    [['mail'], ['mail']],
    [['--', 'mail'], []],
    [['--queue'], ['--queue']],
    [['--queue='], ['--queue']],
    [['--queue=a,,b'], ['--queue']],
    [['--queue=a,a'], ['--queue']],
    [['--queue=a:0'], ['--queue', 'a:0']],
    [['--queue=a:1.5'], ['--queue', 'a:1.5']],
    [['--queue=a/b/c'], ['--queue', 'a/b/c']],
    [['--connection=a,'], ['--connection']],
    [['--queue=a b'], ['--queue', 'a b']],
    [['--queue', '--once'], ['--queue']],
    [['--once=yes'], ['--once']],
    [['--no-renew=false'], ['--no-renew']],
    [['--no-renews'], ['--no-renews', '--no-renew']],
    [['--concurrency=0'], ['--concurrency', '0']],
    [
      ['--concurrency', '-1'],
      ['--concurrency', '-1'],
    ],
    [['--concurrency=1', '--concurrency=2'], ['--concurrency']],
    [['--prefetch=-1'], ['--prefetch']],
    [['--max-attempts=-1'], ['--max-attempts']],
    [['--max-attempts=1e3'], ['--max-attempts', '1e3']],
    [['--poll-timeout=0'], ['--poll-timeout']],
    [['--shutdown-timeout=-1'], ['--shutdown-timeout']],
    [['--max-jobs=all'], ['--max-jobs']],
    [['--health-port=65536'], ['--health-port']],
    [['--worker-name=' + 'x'.repeat(101)], ['--worker-name', '101']],
  ])('%j is a usage error', (argv, facts) => {
    const parse = () => readFlags(WORKER_OPTIONS, argv);
    expect(parse).toThrow(QueueConfigurationException);
    expect(parse).toThrow(mentions(...facts));
  });

  test('help names every flag and every variable', () => {
    const help = workerHelp();
    for (const { flag, variable } of Object.values(WORKER_OPTIONS)) {
      if (flag !== undefined) expect(help).toContain(`--${flag}`);
      if (variable !== undefined) expect(help).toContain(variable);
    }
  });
});
