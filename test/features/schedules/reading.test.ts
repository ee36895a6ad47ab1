import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import {
  Arg,
  defineJob,
  InvalidQueueArgumentException,
  Job,
  MissingEncryptionKeyException,
  QueueConfigurationException,
  type QueueSchedules,
  Sensitive,
} from '../../../lib/index.js';
import { openProcess, STORES, Task } from '../../support/erasure.js';
import { memoryServers } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { openClient } from '../../support/worker/client.js';
import { job, ScheduleFixture } from './support.js';

const NAMES = [
  'a',
  'a ',
  'a b',
  'a!',
  'a9~',
  'a:',
  'a:1',
  'a:2',
  'a:3',
  'a;',
  'A:1',
  'b',
  ' ',
  '~',
  `a9${'~'.repeat(198)}`,
];

async function pagesWith(schedules: QueueSchedules, prefix: string): Promise<string[][]> {
  const pages: string[][] = [];
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page = await schedules.list({ prefix, limit: 2, cursor });
    pages.push(page.schedules.map(({ name }) => name));
    cursor = page.cursor;
  }
  return pages;
}

describeOnEachSite(
  'a prefix',
  (servers) => {
    it('selects schedules in full pages, and also in a custom store', async () => {
      const { schedules } = new ScheduleFixture(servers);
      const custom = new ScheduleFixture(servers, [], (_, call) => call()).schedules;
      for (const name of NAMES) await schedules.upsert(name, { everySeconds: 600, job });
      for (const prefix of ['', 'a', 'a ', 'a!', 'a:', 'a:1', 'a%', ' ', '~', 'c']) {
        const expected = NAMES.filter((name) => name.startsWith(prefix)).sort();
        const pages = await pagesWith(schedules, prefix);
        expect([prefix, pages.flat(), pages.length]).toEqual([
          prefix,
          expected,
          Math.ceil(expected.length / 2) || 1,
        ]);
        expect((await pagesWith(custom, prefix)).flat()).toEqual(expected);
      }
      await expect(schedules.list({ prefix: 'ä' })).rejects.toThrow(InvalidQueueArgumentException);
    });
  },
  (backend) => backend !== 'rabbitmq' && backend !== 'sqs',
);

@Job()
class SendDigest {
  constructor(
    @Arg(Date) readonly from: Date,
    @Sensitive() readonly token: string,
    readonly note?: string,
  ) {}
}

it('shows no error of a deleted job after its status is gone', { tags: ['no-server'] }, async () => {
  const { admin, schedules, start, failure } = await openProcess(await STORES.memory());
  await schedules.upsert('report', { everySeconds: 600, job: new Task({ text: 'a', act: 'fail' }) });
  const worker = await start();
  const { id } = await failure(await schedules.runNow('report'));
  await worker.stop();
  await admin.failed.forget(id);
  await admin.history.clear({ queue: 'work' });
  expect((await schedules.get('report')).recentRuns).toMatchObject([{ id, state: 'failed', error: null }]);
});

describe('get() with showArgs', { tags: ['no-server'] }, () => {
  const encryption = { keys: [randomBytes(32).toString('base64')] };
  const digest = new SendDigest(new Date(1_000), 'hunter2');
  const metadata = { tenant: 'acme', password: 'plain' };

  async function stored() {
    const servers = await memoryServers();
    const process = async (options: object, hasClass = true) => {
      const { client } = await openClient(servers, options);
      if (hasClass) client.handle(SendDigest, () => undefined);
      return client.schedules;
    };
    const schedules = await process({ encryption });
    await schedules.upsert('digest', { everySeconds: 600, job: digest, metadata });
    return { schedules, process };
  }

  it('returns the exact arguments and metadata, which no other call shows', async () => {
    const { schedules } = await stored();
    const schedule = await schedules.get('digest', { showArgs: true });
    expect([schedule?.args, schedule?.metadata]).toEqual([{ ...digest }, metadata]);
    expect(JSON.stringify([await schedules.get('digest'), await schedules.list()])).not.toMatch(
      /hunter2|acme/,
    );
    expect(await schedules.get('other', { showArgs: true })).toBeNull();
  });

  it.each([
    { everySeconds: 600, missed: 'once', overlap: 'allow' },
    {
      cron: '0 3 * * *',
      timeZone: 'Europe/Berlin',
      startAt: new Date('2100-01-01'),
      endAt: new Date('2101-01-01'),
      maxRuns: 3,
      missed: 'skip',
      overlap: 'skip',
      queue: 'other',
      priority: 2,
      maxAttempts: 7,
      backoff: [5, 10],
      expiresInSeconds: 60,
      group: 'acme',
    },
  ])('returns the options that upsert() needs to keep %j', async (settings) => {
    const { schedules } = await stored();
    await schedules.upsert('digest', { ...settings, job: digest, metadata });
    const { options } = await schedules.get('digest', { showArgs: true });
    expect(options).toEqual({ ...settings, metadata });
    await schedules.upsert('digest', { ...options, job: digest });
    expect((await schedules.get('digest', { showArgs: true })).options).toEqual(options);
  });

  it('leaves out the options that come from the class, so that they follow a new job', async () => {
    const { client } = await openClient(await memoryServers());
    const own = { queue: 'reports', priority: 1, maxAttempts: 9, expiresInSeconds: 5 };
    const Report = defineJob<{ shop: string }>('report', { ...own, group: (each) => each.data.shop });
    client.handle(Report, () => undefined);
    await client.schedules.upsert('report', { everySeconds: 600, job: new Report({ shop: 'a' }) });
    const { options } = await client.schedules.get('report', { showArgs: true });
    expect(options).toEqual({ everySeconds: 600, missed: 'once', overlap: 'allow', metadata: {} });
  });

  it('rejects without the key or the class', async () => {
    const { process } = await stored();
    const [withoutKey, withoutClass] = [await process({}), await process({ encryption }, false)];
    await expect(withoutKey.get('digest', { showArgs: true })).rejects.toThrow(MissingEncryptionKeyException);
    await expect(withoutClass.get('digest', { showArgs: true })).rejects.toThrow(QueueConfigurationException);
  });

  it('returns the data of a defined job', async () => {
    const { client } = await openClient(await memoryServers());
    const Report = defineJob<object>('report');
    client.handle(Report, () => undefined);
    const data = { at: new Date(5), size: 7n };
    await client.schedules.upsert('report', { everySeconds: 600, job: new Report(data) });
    expect((await client.schedules.get('report', { showArgs: true }))?.args).toEqual({ data });
  });

  it('returns null for a schedule from code', async () => {
    const { schedules } = new ScheduleFixture(await memoryServers(), [{ name: 'tick', everySeconds: 600 }]);
    expect(await schedules.get('tick', { showArgs: true })).toMatchObject({
      args: null,
      metadata: null,
      options: null,
    });
  });
});
