import { describe, expect, test } from 'vitest';
import { boots } from './rejected-jobs/boots.js';
import { declarations } from './rejected-jobs/declarations.js';
import { deliveries } from './rejected-jobs/deliveries.js';
import { pushes } from './rejected-jobs/pushes.js';

const examples = { ...declarations, ...boots, ...pushes, ...deliveries };

/** By error code: the examples that fail with it, and what each message must name. */
const EXPECTED: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  JOB_DECLARATION: {
    'not-assigned': ['SendMail', 'address'],
    private: ['SendMail', '#address'],
    destructured: ['SendMail', 'destructur'],
    'class-typed': ['Welcome', 'user', 'User'],
    'unknown-option': ['SendMail', 'attempts', 'maxAttempts'],
    'same-name': ['SendMail', 'SendNewsletter', 'mail.send'],
  },
  UNRESOLVABLE_JOB_PARAMETER: {
    interface: ['SendMail', 'mailer', 'interface'],
    'no-metadata': ['SendMail', 'mailer', '@Handle()'],
  },
  QUEUE_CONFIGURATION: { 'unknown-connection': ['Invoices', 'ledgr', 'ledger'] },
  UNSERIALIZABLE_JOB: {
    'class-instance': ['ImportOrders', 'orders[0]'],
    'wrong-type': ['SendMail', 'address', 'number', 'string'],
    sensitive: ['Login', 'token'],
    'too-large': ['ImportOrders', '16777216'],
  },
  INVALID_QUEUE_ARGUMENT: {
    'too-large-sqs': ['1048576'],
    undecorated: ['Undecorated', '@Job()'],
    'option-unknown': ['delaySeconds'],
    'queue-name': ['mail.eu'],
    'priority-range': ['priority', '-100', '1000'],
    'metadata-size': ['metadata', '4096'],
    'wrong-connection': ['BookInvoice', 'ledger', 'other'],
    'two-connections': ['default', 'ledger'],
    'chain-unique': ['uniqueKey'],
    'push-many': ['10000', '10001'],
    'unique-lacks': ['uniqueKey', 'rabbitmq'],
    'priority-lacks': ['priority', 'queueType'],
    'delay-lacks': ['delaySeconds', '900', 'sqs'],
    'transaction-lacks': ['transaction', 'memory'],
  },
  JOB_RECONSTRUCTION: {
    'not-listed': ['SendMail', 'provideJobs'],
    'argument-missing': ['mail.send', 'language'],
    'argument-extra': ['mail.send', 'address'],
    'argument-type': ['mail.send', 'address', 'number'],
    'constructor-throws': ['mail.send', 'constructor'],
  },
};

async function errorOf(id: string): Promise<Error> {
  try {
    await examples[id]?.();
  } catch (error) {
    return error as Error;
  }
  throw new Error(`The example "${id}" did not fail.`);
}

describe.each(Object.entries(EXPECTED))('%s', (code, expected) => {
  test.each(Object.entries(expected))('%s: the message names %j and no argument value', async (id, names) => {
    const error = await errorOf(id);
    expect(error).toMatchObject({ code });
    for (const name of names) expect(error.message).toContain(name);
    expect(error.message).not.toMatch(/ada@example|t0ken/);
  });
});

test('Nest rejects a handler whose provider is missing, and names both', async () => {
  expect((await errorOf('not-provided')).message).toMatch(/SendMail.*Mailer/s);
});
