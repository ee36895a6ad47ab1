import { SQSClient } from '@aws-sdk/client-sqs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { sqsSettings } from '../../lib/backends/sqs/sqs.options.js';
import { QueueConfigurationException, QueueUnavailableException } from '../../lib/contract/index.js';
import { sqs, type SqsOptions } from '../../lib/sqs.js';
import { bareContext } from '../support/bare-context.js';
import { connectionCounter } from '../support/connection-counter.js';
import { newJob } from '../support/new-job.js';

const client = new SQSClient({ region: 'us-east-1' });

const refused: readonly [why: string, options: { readonly [option: string]: unknown }, names: RegExp][] = [
  ['no region', { region: '' }, /\bregion\b/],
  ['an address of another protocol', { endpoint: 'redis://user:hunter2@host' }, /\bendpoint\b/],
  ['credentials that are a text', { credentials: 'hunter2' }, /\bcredentials\b/],
  ['a client of another library', { client: { get: () => null } }, /\bclient\b/],
  ['a region beside a client', { client, region: 'eu-central-1' }, /client.*region|region.*client/],
  ['an account that is none', { accountId: '12' }, /\baccountId\b/],
  ['a prefix that SQS refuses', { queuePrefix: 'app.' }, /\bqueuePrefix\b/],
  ['a prefix that leaves no room', { queuePrefix: 'p'.repeat(80) }, /\bqueuePrefix\b/],
  ['a FIFO queue for dead letters', { deadLetterQueue: 'dead.fifo' }, /deadLetterQueue/],
  [
    'a prefix and a queue for dead letters that are too long together',
    { queuePrefix: 'p'.repeat(60), deadLetterQueue: 'd'.repeat(21) },
    /\bdeadLetterQueue\b/,
  ],
  ['no lease', { leaseSeconds: 0 }, /leaseSeconds.*43,?200/],
  ['a lease of more than 12 hours', { leaseSeconds: 43_201 }, /\bleaseSeconds\b/],
  ['a part of a second', { leaseSeconds: 1.5 }, /\bleaseSeconds\b/],
  ['a wait that a stop would not bear', { waitTimeSeconds: 6 }, /\bwaitTimeSeconds\b/],
  ['no wait', { waitTimeSeconds: 0 }, /\bwaitTimeSeconds\b/],
  ['messages without bytes', { maxMessageBytes: 0 }, /\bmaxMessageBytes\b/],
  ['a string for a boolean', { retrySends: 'false' }, /\bretrySends\b/],
  ['a timeout that is none', { requestTimeoutMs: Infinity }, /\brequestTimeoutMs\b/],
];

describe('sqs()', () => {
  it.each(refused)('refuses %s', (_why, options, names) => {
    const call = (): unknown => sqs(options as SqsOptions);
    expect(call).toThrow(QueueConfigurationException);
    expect(call).toThrow(names);
    expect(call).not.toThrow(/hunter2/);
  });

  it.each(['leaseSeconds', 'waitTimeSeconds', 'maxMessageBytes', 'requestTimeoutMs'])(
    'uses the default for %s: null',
    (option) => {
      expect(sqsSettings({ [option]: null })).toEqual(sqsSettings({}));
    },
  );

  it('warns about an unknown option, and names the nearest known one', async () => {
    const warnings: string[] = [];
    const options = { client, retrySends: true, deadLeterQueue: 'dead' };
    await sqs(options)(bareContext('default', (message) => warnings.push(message)));
    expect(warnings).toEqual([expect.stringMatching(/deadLeterQueue.*deadLetterQueue/)]);
  });

  it('names what to install where the SDK is missing', async () => {
    vi.doMock('@aws-sdk/client-sqs', () => {
      throw new Error('Cannot find package');
    });
    try {
      const opening = Promise.resolve(sqs()(bareContext()));
      await expect(opening).rejects.toBeInstanceOf(QueueUnavailableException);
      await expect(opening).rejects.toThrow(/npm install @aws-sdk\/client-sqs@3/);
    } finally {
      vi.doUnmock('@aws-sdk/client-sqs');
    }
  });

  it('makes no connection before the first use', async () => {
    const [unused, used] = [await connectionCounter(), await connectionCounter()];
    const open = async (host: string) => {
      const backend = await sqs({
        endpoint: `http://${host}`,
        region: 'us-east-1',
        credentials: { accessKeyId: 'test', secretAccessKey: 'hunter2' },
      })(bareContext());
      onTestFinished(() => backend.close());
      return backend;
    };
    await open(unused.host);
    // This one is opened later and used, so the first has had the time to connect.
    const [outcome] = await (await open(used.host)).store([newJob()]);
    expect(outcome).toMatchObject({ status: 'refused', error: { code: 'QUEUE_CONNECTION_FAILED' } });
    expect(outcome).toHaveProperty('error.message', expect.not.stringContaining('hunter2'));
    expect(used.connections).toBeGreaterThan(0);
    expect(unused.connections).toBe(0);
  });
});
