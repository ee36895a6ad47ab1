// @module-tag no-server
import { randomUUID } from 'node:crypto';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import { Arg, defineJob, Job, JobHandler, memory, QueueAdmin, Sensitive } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { boot, provider } from './support/boot.js';

const HIDDEN = '[redacted]';
const connections = () => ({ default: memory({ stateStore: true }) });
const generated = z.object({ key: z.string().trim().default(randomUUID) });
const lowerCase = z.string().toLowerCase();

let isPushing = false;
/** Stands for a default that was added while the job was waiting. A push would reject it. */
const generatedInWorker = z.string().default(() => (isPushing ? '' : randomUUID()));

async function pushBeforeDeploy(push: () => Promise<unknown>): Promise<void> {
  isPushing = true;
  const pushed = push();
  isPushing = false;
  await pushed;
}

/** A job class whose `data` is a constructor argument. */
function classWith(declaration, sensitive = false) {
  const mark = sensitive ? Sensitive() : () => undefined;
  @Job({ name: 'checked' })
  class Checked {
    constructor(@mark @Arg(declaration) readonly data: unknown) {}
  }
  return Checked;
}

const definedWith = (schema, sensitive?) => defineJob('checked', { schema, sensitive });

/** Runs a job that fails with `quote` of its data, and returns what the log and the admin API show. */
async function fail(TheJob, data, quote = (_) => 'down') {
  const handler = provider(JobHandler(TheJob), (job) => Promise.reject(new Error(quote(job.data))));
  const { app, queue, log } = await boot([handler], { connections: connections(), worker: {} });
  await pushBeforeDeploy(() => queue.push(new TheJob(data)));
  const list = async () => (await (await app.resolve(QueueAdmin)).search({ states: ['failed'] })).jobs;
  await waitFor('the failure', async () => (await list()).length === 1);
  return { logged: log.event('job.failed')[0], listed: (await list())[0] };
}

describe('an error that quotes a secret as the handler got it is redacted', () => {
  const base64 = { encode: btoa, decode: atob };
  const renamed = z.object({ pin: lowerCase }).transform(({ pin }) => ({ key: pin }));
  const derived = z.any().transform(({ pin }) => ({ pin, headers: { key: btoa(pin) } }));
  const wrapped = (wrap) => definedWith(lowerCase.transform(wrap), true);
  const cyclic = (key) => ((node) => Object.assign(node, { node }))({ key });

  test.each([
    ['a field', definedWith(z.object({ key: lowerCase }), ['key']), { key: 'SECRET' }, ({ key }) => key],
    ['a generated field', definedWith(z.object({ key: generatedInWorker }), ['key']), {}, ({ key }) => key],
    ['generated data', definedWith(generatedInWorker, true), undefined, String],
    ['a renamed field', definedWith(renamed, ['pin']), { pin: 'SECRET' }, ({ key }) => key],
    ['a derived field', definedWith(derived, ['pin']), { pin: 'SECRET' }, ({ headers }) => headers.key],
    ['a URL', wrapped((text) => new URL(text)), 'HTTPS://A.TEST/SECRET', String],
    ['a Buffer', wrapped((text) => Buffer.from(text)), 'SECRET', (data) => data.toString('hex')],
    ['a Set', wrapped((text) => new Set([text])), 'SECRET', ([first]) => first],
    ['a cyclic value', wrapped(cyclic), 'SECRET', ({ key }) => key],
    ['a value that the handler removed', wrapped((text) => [text]), 'SECRET', (data) => data.pop()],
    ['an argument', classWith(lowerCase, true), 'SECRET', String],
    ['an argument with a codec', classWith(base64, true), 'secret', String],
  ])('for %s', async (_, TheJob, data, quote) => {
    const { logged, listed } = await fail(TheJob, data, quote);

    expect(logged.error).toContain(HIDDEN);
    expect(listed.error.message).toBe(HIDDEN);
  });

  test('but a default and a copy of another field are not', async () => {
    const schema = z
      .object({ name: z.string(), role: z.string().default('user') })
      .transform((data) => ({ ...data, to: [data.name] }));

    const { listed } = await fail(
      definedWith(schema, ['pin']),
      { name: 'anna', pin: 'SECRET' },
      ({ role, to }) => `${role} ${to}`,
    );

    expect(listed.error.message).toBe('user anna');
  });

  test('for an argument of an event', async () => {
    class Invited {
      constructor(@Arg(z.object({ key: generatedInWorker })) readonly data: unknown) {}
    }
    class Mails {
      @OnQueuedEvent('invited', { types: [Invited], sensitive: true })
      send(event) {
        throw new Error(event.data.key);
      }
    }
    const imports = [EventEmitterModule.forRoot(), KinetisQueueListenersModule];
    const { app, log } = await boot([Mails], { connections: connections(), worker: {}, imports });

    await pushBeforeDeploy(() => app.get(EventEmitter2).emitAsync('invited', new Invited({})));

    await waitFor('the failure', async () => log.event('job.failed').length === 1);
    expect(log.event('job.failed')[0].error).toContain(HIDDEN);
  });
});

describe('displays show only what is both stored and given to the handler', () => {
  const user = z.object({ id: z.number() });
  const text = (change) => z.string().transform(change);
  const login = z.object({ user_name: z.string(), pin: z.string() });
  const renamed = login.transform(({ user_name, pin }) => ({ name: user_name, key: pin }));

  test.each([
    ['a stripped field', definedWith(user), { id: 1, password: 'secret' }, { id: 1 }],
    ['a nested one', classWith(z.array(user)), [{ id: 1, other: 1, card: { cvc: 123 } }], [{ id: 1 }]],
    ['a dropped element', definedWith(v.tuple([v.string()])), ['a', 'secret'], ['a']],
    ['a sorted list', definedWith(v.pipe(v.array(v.string()), v.sortItems())), ['b', 'a'], ['b', 'a']],
    ['a shortened text', definedWith(text((card) => card.slice(-4))), '4000111122223333', '3333'],
    ['a shortened number', definedWith(z.number().transform((card) => card % 100)), 400011, 11],
    ['a decrypted text', definedWith(text(atob)), btoa('secret'), HIDDEN],
    ['an extended text', definedWith(text((path) => `${path}?key=secret`)), '/orders', '/orders'],
    ['a parsed date', classWith(z.coerce.date()), '2030-01-01T10:00+02:00', '2030-01-01T10:00+02:00'],
    ['a bigint', definedWith(z.object({ n: z.bigint() })), { n: 1n, x: 2 }, { n: { $bigint: '1' } }],
    [
      'a stripped field that equals a default',
      definedWith(user.extend({ on: z.any().default(true) })),
      { id: 1, ill: true, stage: [1] },
      { id: 1 },
    ],
    [
      'the old name of a secret',
      definedWith(
        z.any().transform((data) => ({ key: data.pin, ...data })),
        ['key'],
      ),
      { pin: 'secret' },
      { pin: HIDDEN },
    ],
    ['a default', definedWith(z.object({ key: generatedInWorker })), {}, {}],
    [
      'a renamed secret',
      definedWith(renamed, ['pin']),
      { user_name: 'anna', pin: '12' },
      { user_name: 'anna' },
    ],
    ['renamed fields', definedWith(renamed, ['key']), { user_name: 'ann', pin: '12' }, { user_name: 'ann' }],
  ])('with %s', async (_, TheJob, data, shown) => {
    const { logged, listed } = await fail(TheJob, data);

    expect([logged.args, listed.args]).toEqual([{ data: shown }, { data: shown }]);
  });

  test('the input stays stored, so a later schema can read more of it, or hide it by rejecting it', async () => {
    let schema = user;
    const validate = (value) => schema['~standard'].validate(value);
    const Checked = definedWith({ '~standard': { version: 1, vendor: 'test', validate } });
    const { app, queue } = await boot([provider(JobHandler(Checked))], { connections: connections() });
    const shown = async () =>
      (await (await app.resolve(QueueAdmin)).search({ states: ['ready'] })).jobs[0].args.data;
    await queue.push(new Checked({ id: 1, name: 'ann' }));

    schema = user.extend({ name: z.string() });
    expect(await shown()).toEqual({ id: 1, name: 'ann' });
    schema = z.string();
    expect(await shown()).toBe(HIDDEN);
  });
});

describe('a schema whose output changes between attempts', () => {
  const REJECTED = { code: 'UNSERIALIZABLE_JOB' };
  const TODAY = new Date().toISOString().slice(0, 10);
  let calls = 0;
  const withDefault = (make) => definedWith(v.object({ at: v.optional(v.any(), make) }));

  test.each([
    ['a random default', classWith(generated), {}],
    ['a nested one', definedWith(z.array(generated)), [{ key: 'a' }, {}]],
    ['one for all the data', definedWith(z.string().default(randomUUID)), undefined],
    ['a random transform', definedWith(z.string().transform((id) => id + Math.random())), 'a'],
    ['a deadline', withDefault(() => new Date(Date.now() + 1e9)), {}],
    ['the time in seconds', withDefault(() => Math.floor(Date.now() / 1_000) + 30 * 86_400), {}],
    ['the month', withDefault(() => new Date().toISOString().slice(0, 7)), { placed: new Date() }],
    ['a value that rarely changes', withDefault(() => Math.floor((calls += 1) / 5)), {}],
    ['the year', withDefault(() => new Date().getFullYear()), {}],
    ['the day', withDefault(() => new Date().toISOString().slice(0, 10)), {}],
  ])('with %s is rejected by each push', async (_, TheJob, data) => {
    const { queue } = await boot([], { connections: connections() });

    await expect(queue.push(new TheJob(data))).rejects.toMatchObject(REJECTED);
    await expect(queue.pushMany([new TheJob(data)])).rejects.toMatchObject(REJECTED);
  });

  test.each([
    ['a constant default', withDefault(() => ({ since: new Date(0), format: () => 'a' })), {}],
    ['a parsed time', definedWith(z.coerce.date()), new Date().toISOString()],
    ['a moved time', definedWith(z.any().transform(({ a }) => ({ b: new Date(a) }))), { a: Date.now() }],
    ['a constant that is near the current time', withDefault(TODAY), {}],
    ['a check against the clock', definedWith(z.coerce.date().refine((at) => at < new Date())), TODAY],
  ])('is not one with %s', async (_, TheJob, data) => {
    const { queue } = await boot([], { connections: connections() });

    await expect(queue.push(new TheJob(data))).resolves.toBeTypeOf('string');
  });

  test('is rejected only if the push leaves the value out, also later in a chain', async () => {
    const [First, Checked] = [defineJob('first'), definedWith(generated)];
    const { queue } = await boot([], { connections: connections() });
    await queue.push(new Checked({ key: ' given ' }));

    await expect(queue.chain([new First(), new Checked({})])).rejects.toMatchObject(REJECTED);
    await queue.push(new Checked({ key: 'given' }));
  });
});

describe.each([false, true])('a push with sensitive: %s names the fault', (sensitive) => {
  const parse = (text) => JSON.parse(text);
  const rejecting = { '~standard': { version: 1, vendor: 'test', validate: async (text) => parse(text) } };

  test.each([
    ['a Zod schema that throws', z.string().transform(parse), ['threw', 'SyntaxError']],
    ['a Valibot schema that throws', v.pipe(v.string(), v.transform(parse)), ['threw', 'SyntaxError']],
    ['an asynchronous Zod schema', z.string().refine(async () => true), ['asynchronous']],
    ['an asynchronous Valibot schema', v.customAsync(async () => true), ['asynchronous']],
    ['another schema that returns a promise', rejecting, ['threw', 'asynchronous']],
  ])('of %s', async (_, schema, words) => {
    const { queue } = await boot([], { connections: connections() });

    const { message } = await queue
      .push(new (definedWith(schema, sensitive))('secret'))
      .catch((error) => error);

    expect(
      ['threw', 'SyntaxError', 'asynchronous', 'secret'].filter((word) => message.includes(word)),
    ).toEqual(words);
  });
});
