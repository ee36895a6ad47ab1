import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { openRabbitMq, plainChannel } from '../support/rabbitmq/queue.js';
import { newVhost, rabbitmqctl, type TestVhost } from '../support/rabbitmq/servers.js';
import { newJob } from '../support/backends/jobs.js';
import { isTested } from '../support/servers.js';
import { mentions } from '../support/mentions.js';
import { findingsOf } from './support/findings.js';

type Environment = Readonly<Record<string, string>>;

const OTHER_WAYS: readonly (readonly [string, Environment, string])[] = [
  ['another type', { QUEUE_RABBITMQ_QUEUE_TYPE: 'quorum' }, 'x-[a-z-]+'],
  ['other levels', { QUEUE_RABBITMQ_MAX_PRIORITY: '20' }, 'x-max-priority'],
  ['a time to live', { QUEUE_RABBITMQ_MESSAGE_TTL: '60000' }, 'x-message-ttl'],
];

/** Each right with the patterns of a user that lacks it: configure, write, read. */
const RIGHTS = [
  ['configure', '^$', '.*', '.*'],
  ['write', '.*', '^$', '.*'],
  ['read', '.*', '.*', '^$'],
] as const;

describe.runIf(isTested('rabbitmq'))('doctor on RabbitMQ', () => {
  let vhost: TestVhost;
  let env: Environment;
  let queuePrefix: string;
  let name: string;

  beforeAll(async () => void (vhost = await newVhost()));
  afterAll(() => vhost.remove());
  beforeEach(() => {
    queuePrefix = `test-${randomUUID()}-`;
    name = `${queuePrefix}mail`;
    env = {
      QUEUE_CONNECTION: 'rabbitmq',
      QUEUE_RABBITMQ_URL: vhost.url.href,
      QUEUE_RABBITMQ_QUEUE_PREFIX: queuePrefix,
    };
  });

  async function pushOne(): Promise<void> {
    const [outcome] = await (await openRabbitMq(vhost.url, { queuePrefix })).store([newJob()]);
    expect(outcome).toEqual({ status: 'applied' });
  }

  async function isThere(queue: string): Promise<boolean> {
    const channel = await plainChannel(vhost.url);
    channel.on('error', () => undefined);
    return channel.checkQueue(queue).then(
      () => true,
      () => false,
    );
  }

  test('without a queue it reports what was not checked', async () => {
    const { code, about } = await findingsOf(env);
    expect(about('server')).toMatchObject([{ level: 'ok' }]);
    expect(about('topology')).toEqual([
      {
        topic: 'topology',
        level: 'warning',
        message: expect.any(String),
        mend: expect.stringContaining('--queue'),
      },
    ]);
    expect(code).toBe(0);
  });

  test('a queue that is declared as the connection has it is as it should be', async () => {
    await pushOne();
    const lonely = await findingsOf(env, '--queue=mail', '--waited=1000');
    expect(lonely.about('queue mail')[0]).toEqual({
      topic: 'queue mail',
      level: 'ok',
      message: expect.not.stringMatching(mentions(1)),
      mend: null,
    });
    expect(await isThere(`${name}.dead`)).toBe(false);
    const consumption = await (
      await openRabbitMq(vhost.url, { queuePrefix })
    ).consume('mail', { prefetch: 1, onItem: () => undefined, onLost: () => undefined });
    const read = await findingsOf(env, '--queue=mail');
    expect(read.about('queue mail')[0]?.message).toMatch(mentions(1, 'consumer'));
    expect(read.code).toBe(0);
    await consumption.stop();
  });

  test('a missing queue is reported, and not created', async () => {
    const { code, about } = await findingsOf(env, '--queue=mail');
    expect(about('queue mail')).toMatchObject([{ level: 'warning', mend: expect.any(String) }]);
    expect(code).toBe(0);
    expect(await isThere(name)).toBe(false);
  });

  test.each(OTHER_WAYS)('a queue declared in %s is a problem', async (_, options, argument) => {
    await pushOne();
    const { code, about } = await findingsOf({ ...env, ...options }, '--queue=mail', '--waited=1000');
    expect(about('queue mail')[0]).toEqual({
      topic: 'queue mail',
      level: 'problem',
      message: expect.stringMatching(new RegExp(`inequivalent arg '${argument}' for queue '${name}'`)),
      mend: expect.any(String),
    });
    expect(code).toBe(1);
    expect(await isThere(`${name}.dead`)).toBe(false);
    await pushOne();
  });

  test('a missing permission is reported', { tags: ['release', 'versions'] }, async () => {
    await pushOne();
    const user = vhost.name;
    await rabbitmqctl('add_user', user, 'hunter2');
    onTestFinished(() => rabbitmqctl('delete_user', user).then(() => undefined));
    const url = Object.assign(new URL(vhost.url), { username: user, password: 'hunter2' });
    for (const [right, ...patterns] of RIGHTS) {
      await rabbitmqctl('set_permissions', '-p', vhost.name, user, ...patterns);
      const { code, about } = await findingsOf(
        { ...env, QUEUE_RABBITMQ_URL: url.href },
        '--queue=mail',
        '--waited=1000',
      );
      expect(about('queue mail')[0]).toEqual({
        topic: 'queue mail',
        level: 'problem',
        message: expect.stringMatching(mentions(right, 'ACCESS_REFUSED')),
        mend: expect.any(String),
      });
      expect(code).toBe(1);
    }
  });

  test('every queue is checked, even after one is rejected', async () => {
    await pushOne();
    const channel = await plainChannel(vhost.url);
    await channel.assertQueue(`${queuePrefix}first`, { durable: true });
    const { code, about } = await findingsOf(env, '--queue=first,mail', '--waited=1000');
    expect(about('queue first')).toMatchObject([{ level: 'problem' }]);
    expect(about('queue mail')[0]).toMatchObject({ level: 'ok' });
    expect(code).toBe(1);
  });
});
