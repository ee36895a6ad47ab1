// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { defineJob, memory } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { connect, KEY, keyed, reveals, SECRET } from './support.js';

const Sign = defineJob('sign', { sensitive: ['token'] });
const Use = defineJob('use', { maxAttempts: 1 });
const UseInSteps = defineJob('use-in-steps', { maxAttempts: 1, steps: true });

const linkTo = ({ data }) => `https://example.com/?t=${encodeURIComponent(data.token)}&user=lovelace`;
const tokenIn = (link) => new URL(link).searchParams.get('t');
const throwing = (text) => Promise.reject(new Error(`${text} was declined.`));

async function open(encryption = keyed(KEY)) {
  const app = await connect(memory({ stateStore: true, track: { args: true }, ...encryption }));
  const failures = (count = 1) =>
    waitFor('the failed jobs', async () => {
      const { jobs } = await app.admin.failed.list();
      return jobs.length === count && jobs;
    });
  /** The logs, and what is stored or shown of a job. */
  const outputsOf = async (id) =>
    JSON.stringify([
      app.logs,
      await app.queue.job(id).status(),
      await app.admin.explain(id),
      (await app.admin.failed.list()).jobs.map(({ body, failure }) => [body, failure]),
    ]);
  return Object.assign(app, { failures, outputsOf });
}

describe.each([
  ['with a key', keyed(KEY)],
  ['without a key', {}],
])('%s', (_, encryption) => {
  /** Without a key, the arguments themselves are stored as they are. */
  const shownOf = async (app, id) =>
    JSON.stringify([app.logs, await app.queue.job(id).status(), await app.admin.explain(id)]);

  test('the jobs of a chunk hide the secrets of each other', async () => {
    const app = await open(encryption);
    const tokens = ['first', 'second', 'third'].map((name) => `${name}-${SECRET}`);
    const call = (jobs, deliveries) => {
      const all = jobs.map(({ data }) => data.token).join();
      deliveries[0].log(all);
      return [all, new Error(all), all];
    };
    app.handle(Sign, call, { chunk: { size: 3 } });
    const ids = await app.queue.pushMany(
      tokens.map((token) => new Sign({ token })),
      { maxAttempts: 1 },
    );
    await app.workers.start();
    const [failed] = await app.failures();
    expect(failed.failure.message).toBe('[redacted],[redacted],[redacted]');
    expect(await app.queue.job(ids[0]).result()).toBe(tokens.join());
    for (const id of ids) expect(await shownOf(app, id)).not.toContain(SECRET);
  });

  test('a secret stays hidden through a flow, also if a job cuts it out of a result', async () => {
    const app = await open(encryption);
    const token = `${SECRET}/+ é`;
    app.handle(Sign, linkTo);
    app.handle(Use, async (_job, delivery) => {
      const { sign, copy } = await delivery.results();
      return copy === undefined ? { copied: tokenIn(sign) } : throwing(`${copy.copied} of lovelace`);
    });
    await app.workers.start();
    const flow = await app.queue.flow({
      sign: new Sign({ token }),
      copy: { job: new Use(), after: ['sign'] },
      use: { job: new Use(), after: ['copy'] },
    });
    const [{ failure }] = await app.failures();
    expect(failure.message).toBe('[redacted] of lovelace was declined.');
    expect(await flow.results()).toMatchObject({ copy: { copied: token } });
    for (const { id } of (await app.admin.batches.nodes(flow.id)).nodes)
      expect(await shownOf(app, id)).not.toContain(SECRET);
  });

  test.each([
    ['result()', async (queue, job) => queue.job(await queue.push(job)).result()],
    [
      "a flow's results()",
      async (queue, job) => {
        const flow = await queue.flow({ job });
        await flow.wait();
        return (await flow.results()).job;
      },
    ],
  ])('a handler hides the secrets that it gets from %s', async (_name, read) => {
    const app = await open(encryption);
    app.handle(Sign, linkTo);
    app.handle(Use, async () => throwing(tokenIn(await read(app.queue, new Sign({ token: SECRET })))));
    await app.workers.start({ concurrency: 2 });
    const id = await app.queue.push(new Use());
    expect((await app.failures())[0].failure.message).toBe('[redacted] was declined.');
    expect(await shownOf(app, id)).not.toContain(SECRET);
  });

  test.each([
    ['a child', (steps) => steps.job('sign', new Sign({ token: SECRET }))],
    [
      'a step that has read a result',
      (steps, queue) =>
        steps.run('sign', async () => queue.job(await queue.push(new Sign({ token: SECRET }))).result()),
    ],
    [
      'a key in the value of such a step',
      (steps, queue) =>
        steps
          .run('sign', async () => ({
            [await queue.job(await queue.push(new Sign({ token: SECRET }))).result()]: 1,
          }))
          .then((value) => Object.keys(value)[0]),
    ],
    [
      'the error of such a step',
      (steps, queue) =>
        steps
          .run('sign', async () => {
            throw new Error(await queue.job(await queue.push(new Sign({ token: SECRET }))).result());
          })
          .catch(({ cause }) => cause.message),
    ],
  ])('a later delivery still hides the secret from %s', async (_name, read) => {
    const app = await open(encryption);
    app.handle(Sign, linkTo);
    app.handle(UseInSteps, async (_job, { steps }) => {
      const link = await read(steps, app.queue);
      await steps.run('user', () => 'lovelace');
      await steps.waitFor('go');
      await throwing(`${tokenIn(link)} of lovelace`);
    });
    await app.workers.start({ concurrency: 2 });
    const job = app.queue.job(await app.queue.push(new UseInSteps()));
    await waitFor('the wait', () =>
      app.logs.find(({ event, reason }) => event === 'job.parked' && /go/.test(reason)),
    );
    await job.signal('go');
    expect((await app.failures())[0].failure.message).toBe('[redacted] of lovelace was declined.');
    expect(await shownOf(app, job.id)).not.toContain(SECRET);
  });
});

describe("if the worker's class does not mark an argument that arrived encrypted", () => {
  test.each([
    ['a field', ['token'], {}, { token: '[redacted]', card: { to: 'lovelace' } }],
    ['a nested field', ['card.to'], {}, { token: '[redacted]', card: { to: '[redacted]' } }],
    ['all data', true, {}, '[redacted]'],
    [
      'a field that a schema changes',
      ['token'],
      { schema: z.object({ token: z.string().toUpperCase(), card: z.any() }) },
      { token: '[redacted]', card: { to: 'lovelace' } },
    ],
  ])('%s is hidden in the log and in displays', async (_, sensitive, options, data) => {
    const app = await open();
    const isNested = String(sensitive) === 'card.to';
    const secretOf = (given) => (isNested ? given.card.to : given.token);
    const given = { token: SECRET, card: { to: isNested ? 'ada-byron' : 'lovelace' } };
    app.handle(defineJob('reset', { maxAttempts: 1, ...options }), (job) => throwing(secretOf(job.data)));
    const id = await app.queue.push(new (defineJob('reset', { sensitive, maxAttempts: 1 }))(given));
    await app.workers.start();
    await app.failures();
    expect(app.logs.find(({ event }) => event === 'job.failed').args).toEqual({ data });
    const outputs = await app.outputsOf(id);
    expect(outputs.toLowerCase()).not.toContain(secretOf(given));
  });

  test('its group is hidden in its status', async () => {
    const app = await open();
    app.handle(defineJob('reset'), () => undefined);
    const Marked = defineJob('reset', { sensitive: ['code'] });
    const id = await app.queue.push(new Marked({ code: SECRET }), { group: SECRET });
    await app.workers.start();
    await app.queue.job(id).result();
    expect((await app.queue.job(id).details()).group).toBe('[redacted]');
  });

  test('it is encrypted again when the job pushes itself', async () => {
    const app = await open();
    app.handle(defineJob('reset'), (job) => app.queue.push(job, { delaySeconds: 60 }));
    await app.workers.start();
    const Marked = defineJob('reset', { sensitive: ['code'] });
    const again = await app.queue.job(await app.queue.push(new Marked({ code: SECRET }))).result();
    const { body, job } = await app.admin.browse.find('default', again);
    expect([reveals(body, SECRET), job.args]).toEqual([false, { data: { code: SECRET } }]);
  });
});

describe('a secret that a handler copies into an unmarked argument', () => {
  const copyOf = ({ data }) => ({ link: linkTo({ data }), rows: [{ code: data.token }], to: 'lovelace' });

  test.each([
    ['a push', {}, (app, _steps, job) => app.queue.push(job)],
    ['a chain', {}, (app, _steps, job) => app.queue.chain([new Sign({}), job])],
    ['a child', { steps: true }, (_app, steps, job) => steps.job('use', job)],
  ])('is encrypted in %s, and is hidden by that job', async (_, options, push) => {
    const app = await open();
    const Copy = defineJob('copy', { sensitive: ['token'], ...options });
    app.handle(Sign, () => undefined);
    app.handle(Copy, (job, delivery) => push(app, options.steps && delivery.steps, new Use(copyOf(job))));
    app.handle(Use, ({ data }) => throwing(data.rows[0].code));
    await app.workers.start();
    await app.queue.push(new Copy({ token: SECRET }));
    const { id, job } = (await app.failures(options.steps ? 2 : 1)).find((each) => each.job.class === 'use');
    expect(job.args).toEqual({ data: copyOf({ data: { token: SECRET } }) });
    expect(reveals(await app.outputsOf(id), SECRET)).toBe(false);
    expect((await app.admin.explain(id)).job.args.data.to).toBe('lovelace');
  });

  test.each([
    ['a URL', (token) => ({ link: linkTo({ data: { token } }) }), ({ link }) => tokenIn(link)],
    ['a key', (token) => ({ byToken: { [token]: 1 } }), ({ byToken }) => Object.keys(byToken)[0]],
    ['a buffer', (token) => ({ file: Buffer.from(`t=${token}`) }), ({ file }) => file.toString().slice(2)],
  ])('stays hidden if the next job cuts it out of %s', async (_, wrap, unwrap) => {
    const app = await open();
    app.handle(Sign, ({ data }) => app.queue.push(new Use(wrap(data.token))));
    app.handle(Use, ({ data }) => throwing(unwrap(data)));
    await app.workers.start();
    await app.queue.push(new Sign({ token: SECRET }));
    const [{ id, failure }] = await app.failures();
    expect(failure.message).toBe('[redacted] was declined.');
    expect(reveals(await app.outputsOf(id), SECRET)).toBe(false);
  });

  test.each([
    ["in another application's job", SECRET, new (defineJob('foreign'))(SECRET), {}],
    ['if it is the group too', SECRET, new Use(SECRET), { group: SECRET }],
    ['if it is only a short part of the value', '1234', new Use('order-912345'), {}],
  ])('stays as it is %s', async (_, token, job, options) => {
    const app = await open();
    app.handle(Use, () => undefined);
    app.handle(Sign, () => app.queue.push(job, { ...options, delaySeconds: 60 }));
    await app.workers.start();
    const id = await app.queue.job(await app.queue.push(new Sign({ token }))).result();
    expect(JSON.parse((await app.admin.browse.find('default', id)).body).args).toEqual({ data: job.data });
  });
});

test('a sensitive value that has become unreadable does not stop the worker', async () => {
  const app = await open();
  const Odd = defineJob('odd', { sensitive: true, maxAttempts: 1, schema: z.object({ token: z.string() }) });
  app.handle(Odd, ({ data }) => {
    const { proxy, revoke } = Proxy.revocable({}, {});
    data.draft = proxy;
    revoke();
    return throwing(data.token);
  });
  app.handle(UseInSteps, (_job, { steps }) => steps.job('odd', new Odd({ token: SECRET })));
  await app.workers.start();
  await app.queue.push(new UseInSteps());
  for (const { failure } of await app.failures(2))
    expect(failure.message).toContain('[redacted] was declined.');
});

describe('the usual names of secrets', () => {
  const data = {
    password: 'correct-horse',
    login: [{ resetToken: 'rt-12345', 'X-Api-Key': 'key-12345', credentials: { user: 'grace' } }],
    tokenCount: 'twelve',
    maxTokens: 4_096,
  };

  test('are hidden in logs and displays, and stored as they are', async () => {
    const app = await open();
    app.handle(Use, async (job, delivery) => {
      await delivery.progress({ accessToken: 'at-12345', page: 'two' });
      await throwing(job.data.password);
    });
    await app.workers.start();
    const id = await app.queue.push(new Use(data), { metadata: { sessionToken: 'st-12345' } });
    const [{ job, failure }] = await app.failures();
    expect([job.args, failure.message]).toEqual([{ data }, 'correct-horse was declined.']);
    expect((await app.queue.job(id).status()).progress).toEqual({ accessToken: 'at-12345', page: 'two' });

    const shown = [app.logs, await app.admin.explain(id), await app.admin.search({ states: ['failed'] })];
    for (const each of shown) {
      expect(JSON.stringify(each)).not.toMatch(/correct-horse|-12345|grace"/);
      expect(JSON.stringify(each)).toContain('"tokenCount":"twelve","maxTokens":4096');
    }
  });

  test("are hidden in the errors of a batch's members", async () => {
    const app = await open();
    app.handle(Use, (job) => throwing(job.data.password));
    await app.workers.start();
    const batch = await app.queue.batch([new Use(data)]);
    await batch.wait();
    const [{ members }, { nodes }] = [await batch.failed(), await app.admin.batches.nodes(batch.id)];
    expect([...members, ...nodes].map(({ error }) => error.message)).toEqual(
      Array(2).fill('[redacted] was declined.'),
    );
  });

  test('do not change a result', async () => {
    const app = await open();
    app.handle(Use, (job) => job.data);
    await app.workers.start();
    const job = app.queue.job(await app.queue.push(new Use(data)));
    await job.result();
    expect((await job.status()).result).toEqual(data);
    expect(JSON.stringify(await app.admin.explain(job.id))).not.toContain('correct-horse');
  });
});
