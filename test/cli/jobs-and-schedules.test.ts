import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Scheduler } from '../../lib/features/schedules/index.js';
import { Queue, QueueSchedules } from '../../lib/api/index.js';
import {
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  provideJobs,
  provideSchedules,
  Sensitive,
} from '../../lib/index.js';
import { drain, fireSchedules } from '../../lib/testing.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { findingsOf } from './support/findings.js';
import { sqliteStore } from './support/sqlite-store.js';
import { describeOnEachStore, type OpenStore } from './support/stores.js';

const SECRET = 'secret-token-4711';

@Job({ track: true })
class Export {
  constructor(
    readonly label: string,
    @Sensitive() readonly token: string = SECRET,
  ) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<object> {
    await delivery.progress({ reading: this.token });
    if (this.label === 'fails') throw new Error(`No access with ${this.token}`);
    if (this.label === 'endless')
      await new Promise((resolve) => delivery.signal.addEventListener('abort', resolve));
    return { url: `/${this.label}?token=${this.token}` };
  }
}

/** An application, and a command line that reaches the same server. */
async function start(open: OpenStore) {
  const store = await open();
  const backend = Object.assign(store.backend, { featureOptions: { stateStore: true } });
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: () => backend } })],
    providers: [
      ...provideJobs(Export),
      ...provideSchedules({
        name: 'yearly',
        cron: '0 3 1 7 *',
        timeZone: 'Europe/Berlin',
        job: () => new Export('yearly'),
      }),
    ],
  }).compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  const env = { ...store.env, QUEUE_STATE_STORE: 'true' };
  return {
    app,
    env,
    queue: app.get(Queue),
    schedules: await app.resolve(QueueSchedules),
    json: (line: string) => jsonOf(line.split(' '), { env }),
    text: (line: string) => commandLine(line.split(' '), { env }),
  };
}

describeOnEachStore('on %s', (_, open) => {
  test('job show prints results and errors without sensitive values, and exits with 1 for an unknown id', async () => {
    const { app, queue, json, text } = await start(open);
    const ids = [await queue.push(new Export('ok')), await queue.push(new Export('fails'))];
    await drain(app);

    expect(await json(`job show --id=${ids.join()}`)).toMatchObject({
      code: 0,
      json: {
        jobs: [
          {
            id: ids[0],
            state: 'succeeded',
            progress: { reading: '[redacted]' },
            result: { url: '/ok?token=[redacted]' },
          },
          { id: ids[1], state: 'failed', result: null, error: { message: 'No access with [redacted]' } },
        ],
      },
    });
    const { code, out, err } = await text(`job show --id=${ids.join()},unknown`);
    expect(code).toBe(1);
    expect(out).toContain('/ok?token=');
    expect(out).not.toMatch(new RegExp(`${SECRET}|undefined`));
    expect(err).toContain('unknown');
  });

  test('job show, reschedule and cancel find a job by its key, and never print that key', async () => {
    const { queue, json, text } = await start(open);
    const id = await queue.push(new Export('a'), {
      uniqueKey: 'a,b',
      queue: 'mail',
      delaySeconds: 60,
      track: false,
    });
    const key = '--key=a,b --queue=mail';
    expect((await json(`job reschedule ${key} --run-at=2999-01-01T00:00:00Z`)).json).toMatchObject({
      jobs: [{ id, rescheduled: true }],
    });
    expect((await json(`job show ${key}`)).json).toMatchObject({
      jobs: [{ id, state: 'waiting', runAt: expect.stringMatching(/^299[89]/) }],
    });
    expect((await json(`job cancel ${key}`)).json).toMatchObject({ jobs: [{ id, state: 'cancelled' }] });
    expect(await text(`job show ${key}`)).toMatchObject({ code: 1, err: expect.not.stringContaining('a,b') });
    for (const line of ['job show', `job reschedule ${key}`, `job reschedule ${key} --run-at=2999-01-01`])
      expect((await text(line)).code).toBe(64);
  });

  test('job cancel aborts a running job and can be repeated, but exits with 1 for a finished one', async () => {
    const { app, queue, json } = await start(open);
    const [finished, id] = [await queue.push(new Export('ok')), await queue.push(new Export('endless'))];
    const draining = drain(app);
    for await (const { progress } of queue.job(id).watch()) if (progress !== null) break;

    const cancelled = { code: 0, json: { jobs: [{ id, state: 'cancelled' }] } };
    expect(await json(`job cancel --id=${id}`)).toMatchObject(cancelled);
    expect(await draining).toMatchObject([{ id: finished }, { id, cancelled: true }]);
    expect(await json(`job cancel --id=${id}`)).toMatchObject(cancelled);
    expect(await json(`job cancel --id=${finished},unknown`)).toMatchObject({
      code: 1,
      json: { jobs: [{ state: 'succeeded' }, { state: null }] },
    });
  });

  test('schedules list shows the next run times page by page, and no arguments', async () => {
    const { app, schedules, json, text } = await start(open);
    await fireSchedules(app);
    const { nextRunAt } = await schedules.upsert('digest', {
      everySeconds: 3_600,
      job: new Export('digest'),
    });

    const first = await json('schedules list --limit=1');
    expect(first.json).toMatchObject({
      schedules: [{ name: 'digest', nextRunAt: nextRunAt?.toISOString() }],
    });
    const second = await json(`schedules list --cursor=${(first.json as { cursor: string }).cursor}`);
    expect(second.json).toMatchObject({
      schedules: [{ name: 'yearly', source: 'code', nextRunAt: expect.stringContaining('-07-01T01:00:00') }],
      cursor: null,
    });
    const { out } = await text('schedules list');
    expect(out).toContain(nextRunAt?.toISOString());
    expect(out + JSON.stringify([first, second])).not.toContain(SECRET);
  });

  test('schedules can be paused, resumed, run and removed', async () => {
    const { app, schedules, json } = await start(open);
    await fireSchedules(app);
    await schedules.upsert('digest', { everySeconds: 3_600, job: new Export('digest') });

    for (const name of ['digest', 'yearly']) {
      await json(`schedules pause --name=${name}`);
      expect(await schedules.get(name)).toMatchObject({ paused: true });
      await json(`schedules resume --name=${name}`);
      expect(await schedules.get(name)).toMatchObject({ paused: false });
      const { id } = (await json(`schedules run --name=${name}`)).json as { id: string };
      await fireSchedules(app);
      expect(await drain(app)).toMatchObject([{ id, outcome: 'acked' }]);
    }
    expect((await json('schedules remove --name=digest')).code).toBe(1);
    expect(await schedules.get('digest')).not.toBeNull();
    expect((await json('schedules remove --name=digest --force')).code).toBe(0);
    expect(await schedules.get('digest')).toBeNull();
    for (const action of ['pause', 'resume', 'run', 'remove --force'])
      expect((await json(`schedules ${action} --name=digest`)).code).toBe(1);
  });
});

test(
  'doctor warns of a schedule that no worker fires, unless it is paused',
  { tags: ['no-server'] },
  async () => {
    const { env, schedules } = await start(sqliteStore);
    await schedules.upsert('digest', { everySeconds: 60, job: new Export('digest') });
    expect((await findingsOf(env)).about('schedules')).toMatchObject([{ level: 'ok' }]);

    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3_600_000 });
    onTestFinished(() => void vi.useRealTimers());
    expect((await findingsOf(env)).about('schedule digest')).toMatchObject([{ level: 'warning' }]);
    await schedules.pause('digest');
    expect((await findingsOf(env)).about('schedule digest')).toMatchObject([{ cause: 'schedule-paused' }]);
  },
);

test(
  'a stored timing that upsert() rejects stays in effect, and doctor warns of it',
  { tags: ['no-server'] },
  async () => {
    const { env, queue, schedules } = await start(sqliteStore);
    await schedules.upsert('digest', {
      cron: '*/60 * * * * *',
      timeZone: 'Asia/Dhaka',
      job: new Export('digest'),
    });
    await queue.connection
      .feature(Scheduler)
      .updatePlan('digest', (state) =>
        JSON.parse(JSON.stringify(state).replaceAll('*/60', '*/90').replaceAll('Asia/Dhaka', 'BST')),
      );
    expect((await findingsOf(env)).about('schedule digest')).toMatchObject([
      { level: 'warning' },
      { level: 'warning' },
    ]);
    await schedules.pause('digest');
    await schedules.resume('digest');
    expect((await schedules.list()).schedules).toContainEqual(
      expect.objectContaining({ cron: '*/90 * * * * *', error: null, nextRunAt: expect.any(Date) }),
    );
    expect(await schedules.runNow('digest')).toEqual(expect.any(String));
    expect(await schedules.remove('digest')).toBe(true);
  },
);

test(
  'doctor reports a corrupt schedule, and schedules list still works',
  { tags: ['no-server'] },
  async () => {
    const { env, queue, json } = await start(sqliteStore);
    const corrupt = { value: `{"token":"${SECRET}"`, listed: { group: 'all', position: 0 } };
    await queue.connection.state('').update(queue.connection.timers.kind, 'broken', () => corrupt);

    const diagnosis = await findingsOf(env);
    expect(diagnosis.code).toBe(1);
    expect(diagnosis.about('schedule broken')).toMatchObject([{ level: 'problem' }]);
    const listed = await json('schedules list');
    expect(listed).toMatchObject({
      code: 0,
      json: { schedules: [{ name: 'broken', error: expect.any(String) }] },
    });
    expect(JSON.stringify([diagnosis, listed])).not.toContain(SECRET);
  },
);
