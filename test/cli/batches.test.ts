import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test } from 'vitest';
import { Job, KinetisQueueModule, provideJobs, Sensitive } from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { formatTable } from '../../lib/cli/terminal.js';
import { drain, fireSchedules } from '../../lib/testing.js';
import { waitFor } from '../support/eventually.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { findingsOf } from './support/findings.js';
import { sqliteStore } from './support/sqlite-store.js';
import { describeOnEachStore, type OpenStore } from './support/stores.js';

const SECRET = 'secret-token-4711';
const ran: string[] = [];
let isBroken = true;

@Job()
class Step {
  constructor(
    readonly label: string,
    @Sensitive() readonly token: string = SECRET,
  ) {}

  handle(): void {
    if (this.label === 'flaky' && isBroken) throw new Error(`No access with ${this.token}`);
    ran.push(this.label);
  }
}

/** An application, and a command line that reaches the same server. */
async function start(open: OpenStore) {
  [ran.length, isBroken] = [0, true];
  const store = await open();
  const backend = Object.assign(store.backend, { featureOptions: { stateStore: true } });
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: () => backend } })],
    providers: provideJobs(Step),
  }).compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  const env = { ...store.env, QUEUE_STATE_STORE: 'true' };
  return {
    app,
    env,
    queue: app.get(Queue),
    json: (line: string) => jsonOf(line.split(' '), { env }),
    text: (line: string) => commandLine(line.split(' '), { env }),
  };
}

test('a name cannot add a line or a column to a table', { tags: ['no-server'] }, async () => {
  const { app, queue, text } = await start(sqliteStore);
  const name = 'one\ntwo\tthree\u2028four\u202Efive';
  const { id } = await queue.flow({ [name]: new Step('flaky') }, { name });
  await drain(app);
  for (const line of ['batch list --state=failed', `batch show --id=${id}`]) {
    const table = (await text(line)).out.trimEnd().split('\n\n').at(-1);
    expect(table?.split('\n')).toEqual([expect.any(String), expect.stringMatching(/^[ -~]*five[ -~]*$/)]);
  }
});

test('columns stay aligned after wide and combining characters', { tags: ['no-server'] }, () => {
  expect(
    formatTable([
      ['顧客🎉', 'a'],
      ['e\u0301', 'b'],
    ]),
  ).toBe('顧客🎉  a\ne\u0301       b');
});

describeOnEachStore('on %s', (_, open) => {
  test('batch show explains a failed flow without sensitive values, and batch retry continues it', async () => {
    const { app, queue, json, text } = await start(open);
    const { id } = await queue.flow({
      video: new Step('flaky'),
      publish: { job: new Step('publish'), after: ['video'] },
    });
    await drain(app);

    expect(await json(`batch show --id=${id}`)).toMatchObject({
      code: 0,
      json: {
        batch: { id, kind: 'flow', state: 'failed', reason: 'members-failed', failed: 1, skipped: 1 },
        nodes: [{ state: 'failed' }, { name: 'publish', state: 'blocked', waitsFor: ['video'] }],
        failedMembers: [{ node: 'video', error: { message: 'No access with [redacted]' } }],
      },
    });
    const { out } = await text(`batch show --id=${id}`);
    expect(out).toContain('No access with');
    expect(out).toMatch(/publish.*skipped.*video/);
    const { nodesCursor } = (await json(`batch show --id=${id} --limit=1`)).json;
    expect((await json(`batch show --id=${id} --nodes-cursor=${nodesCursor}`)).json).toMatchObject({
      nodes: [{ name: 'publish' }],
    });
    expect(out).not.toContain(SECRET);
    expect((await text(`batch cancel --id=${id}`)).code).toBe(1);

    isBroken = false;
    expect(await json(`batch retry --id=${id}`)).toMatchObject({ code: 0, json: { retried: 1 } });
    await drain(app);
    expect(ran).toEqual(['flaky', 'publish']);
    expect(await json('batch list --state=succeeded')).toMatchObject({ json: { batches: [{ id }] } });
  });

  test('batch cancel stops the members and pushes the finish callback once', async () => {
    const { app, queue, json } = await start(open);
    const { id } = await queue.batch([new Step('a'), new Step('b')], { onFinish: new Step('finish') });
    const cancelled = { code: 0, json: { batch: { state: 'cancelled', cancelled: 2 } } };
    expect(await json(`batch cancel --id=${id}`)).toMatchObject(cancelled);
    expect(await json(`batch cancel --id=${id}`)).toMatchObject(cancelled);
    expect((await json(`batch retry --id=${id}`)).code).toBe(1);
    await drain(app);
    expect(ran).toEqual(['finish']);
  });

  test('batch remove deletes a batch that has ended', async () => {
    const { queue, json } = await start(open);
    const batch = await queue.batch([new Step('a')]);
    expect((await json(`batch remove --id=${batch.id}`)).code).toBe(1);
    await batch.cancel();
    expect(await json(`batch remove --id=${batch.id}`)).toMatchObject({ code: 0, json: { removed: true } });
    expect(await batch.status()).toBeNull();
  });
});

test(
  'batch list pages through the running batches, and counts each state',
  { tags: ['no-server'] },
  async () => {
    const { queue, json, text } = await start(sqliteStore);
    const ids: string[] = [];
    for (const name of ['north', 'south', 'west'])
      ids.push((await queue.batch([new Step(name)], { name })).id);
    await queue.batch(ids.pop()!).cancel();

    type Page = { batches: { id: string }[]; cursor: string };
    const first = (await json('batch list --limit=1')).json as Page;
    const second = (await json(`batch list --cursor=${first.cursor}`)).json as Page;
    expect(second).toMatchObject({ cursor: null, counts: { running: 2, cancelled: 1 } });
    expect([...first.batches, ...second.batches].map(({ id }) => id).toSorted()).toEqual(ids.toSorted());
    expect((await text('batch list')).out).toMatch(/north +batch +running +1 +1 /);
  },
);

test(
  'the batch commands reject an unknown id, a missing id and an unknown state',
  { tags: ['no-server'] },
  async () => {
    const { text } = await start(sqliteStore);
    for (const action of ['show', 'cancel', 'retry', 'remove']) {
      expect((await text(`batch ${action} --id=unknown`)).code).toBe(1);
      expect((await text(`batch ${action}`)).code).toBe(64);
    }
    expect((await text('batch list --state=done')).code).toBe(64);
  },
);

test(
  'doctor reports an overdue batch as a problem until a worker notices, and as a warning until it is cancelled',
  { tags: ['no-server'] },
  async () => {
    const { app, queue, env } = await start(sqliteStore);
    await queue.batch([], { open: true });
    const batch = await queue.batch([], { name: 'import', open: true, deadlineSeconds: 0.05 });
    await waitFor('the deadline', async () => Date.now() > (await batch.status())!.deadlineAt.getTime() + 20);
    const diagnose = () => findingsOf(env, '--waited=0.01');

    const unnoticed = await diagnose();
    expect([unnoticed.code, unnoticed.about('batch import')]).toMatchObject([1, [{ level: 'problem' }]]);
    await fireSchedules(app);
    const noticed = await diagnose();
    expect([noticed.code, noticed.about('batch import')]).toMatchObject([0, [{ level: 'warning' }]]);
    await batch.cancel();
    const cancelled = await diagnose();
    expect([cancelled.about('batch import'), cancelled.about('batches')]).toMatchObject([
      [],
      [{ level: 'ok' }],
    ]);
  },
);
