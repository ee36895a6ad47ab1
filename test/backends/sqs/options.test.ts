// @module-tag no-server
import { SQSClient } from '@aws-sdk/client-sqs';
import { describe, expect, it } from 'vitest';
import { sqsSettings } from '../../../lib/backends/sqs/sqs.options.js';
import { QueueConfigurationException } from '../../../lib/contract/index.js';
import { sqs, type SqsOptions } from '../../../lib/sqs.js';
import { expectLazyConnection, expectNeedsPackage } from '../../support/backends/factory.js';

const client = new SQSClient({ region: 'us-east-1' });

const refused: readonly [why: string, options: { readonly [option: string]: unknown }, names: RegExp][] = [
  ['an empty region', { region: '' }, /\bregion\b/],
  ['an endpoint with another scheme', { endpoint: 'redis://user:hunter2@host' }, /\bendpoint\b/],
  ['credentials that are a string', { credentials: 'hunter2' }, /\bcredentials\b/],
  ['a client of another library', { client: { get: () => null } }, /\bclient\b/],
  ['a region together with a client', { client, region: 'eu-central-1' }, /client.*region|region.*client/],
  ['an invalid account id', { accountId: '12' }, /\baccountId\b/],
  ['a prefix with a dot', { queuePrefix: 'app.' }, /\bqueuePrefix\b/],
  ['a prefix that leaves no room', { queuePrefix: 'p'.repeat(80) }, /\bqueuePrefix\b/],
  ['a FIFO dead-letter queue', { deadLetterQueue: 'dead.fifo' }, /deadLetterQueue/],
  [
    'a dead-letter queue name that is too long with the prefix',
    { queuePrefix: 'p'.repeat(60), deadLetterQueue: 'd'.repeat(21) },
    /\bdeadLetterQueue\b/,
  ],
  ['a lease of 0', { leaseSeconds: 0 }, /leaseSeconds.*43,?200/],
  ['a lease of more than 12 hours', { leaseSeconds: 43_201 }, /\bleaseSeconds\b/],
  ['a fractional lease', { leaseSeconds: 1.5 }, /\bleaseSeconds\b/],
  ['a long poll of more than 5 seconds', { waitTimeSeconds: 6 }, /\bwaitTimeSeconds\b/],
  ['a long poll of 0 seconds', { waitTimeSeconds: 0 }, /\bwaitTimeSeconds\b/],
  ['a message size of 0', { maxMessageBytes: 0 }, /\bmaxMessageBytes\b/],
  ['a string for a boolean', { retrySends: 'false' }, /\bretrySends\b/],
  ['an infinite timeout', { requestTimeoutMs: Infinity }, /\brequestTimeoutMs\b/],
];

describe('sqs()', () => {
  it.each(refused)('rejects %s', (_why, options, names) => {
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

  it('accepts an endpoint with its scheme in upper case', () => {
    expect(() => sqs({ endpoint: 'HTTP://127.0.0.1:4566' })).not.toThrow();
  });

  it('names the SDK if it cannot be loaded', () => expectNeedsPackage('@aws-sdk/client-sqs', sqs()));

  it('makes no connection before the first use', () =>
    expectLazyConnection((host) =>
      sqs({
        endpoint: `http://${host}`,
        region: 'us-east-1',
        credentials: { accessKeyId: 'test', secretAccessKey: 'hunter2' },
      }),
    ));
});
