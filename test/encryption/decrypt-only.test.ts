// @module-tag no-server
import { expect, test } from 'vitest';
import { defineJob } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { memoryServers, wrap } from '../support/feature-fixture.js';
import { connect, decrypting, KEY, keyed, SECRET } from './support.js';

const Send = defineJob('send', { sensitive: ['token'] });
const Order = defineJob('order', { steps: true, sensitive: ['token'] });
const CIPHERTEXT = /[\da-f]{8}:[\w+/]{38}==:[\w+/=]+/g;

/** Applications on one server. `ciphertexts` collects those that any of them sends to it. */
async function applications() {
  const { jobs: backend } = await memoryServers();
  const ciphertexts = new Set<string>();
  const intercept = (_, call, args) => {
    const text = JSON.stringify(args, (key, value) => (key === 'receipt' ? '' : value));
    for (const [found] of text.matchAll(CIPHERTEXT)) ciphertexts.add(found);
    return call();
  };
  const store = wrap(backend.stateStore(), {}, intercept);
  const open = (options = {}) => {
    const featureOptions = { stateStore: true, monitoring: true, track: { args: true }, ...options };
    const own = { featureOptions, stateStore: () => store, close: async () => undefined };
    return connect(() => wrap(backend, own, intercept));
  };
  return { open, ciphertexts };
}

test('a process with decryptOnly runs encrypted jobs, and adds no ciphertext and no warning', async () => {
  const { open, ciphertexts } = await applications();
  const send = (place: string) => new Send({ place, token: SECRET });
  const id = await (await open(keyed(KEY))).queue.push(new Order({ token: SECRET }));
  const before = [...ciphertexts];
  expect(before).toHaveLength(1);

  const { queue, schedules, workers, handle, logs } = await open(decrypting(KEY));
  const ran = new Set<string>();
  handle(Send, ({ data }) => (ran.add(data.place), data.token));
  handle(Order, async ({ data }, { steps }) => {
    await steps.run('pages', ({ checkpoint }) => checkpoint(data.token).then(() => data.token));
    await steps.run('error', () => Promise.reject(new Error(data.token))).catch(() => undefined);
    await steps.run('push', () => queue.push(send('follow-up')));
    return [await steps.job('child', send('child')), (await steps.waitFor('go')).data];
  });
  await queue.chain([send('first link'), send('later link')]);
  await queue.push(send('debounced'), { debounce: { key: 'a', seconds: 0.01 } });
  await queue.batch([send('member')], { onSuccess: send('callback') });
  await schedules.upsert('nightly', { job: send('scheduled'), cron: '0 0 1 1 *' });
  await schedules.runNow('nightly');
  await queue.job(id).signal('go', SECRET);
  await workers.start();

  expect(await queue.job(id).result()).toEqual([SECRET, SECRET]);
  await waitFor('every job', () => ran.size === 8);
  expect([...ciphertexts]).toEqual(before);
  expect(JSON.stringify(logs)).not.toContain('unencrypted');
  expect(await (await open()).queue.job(id).result()).toEqual([SECRET, SECRET]);
});

test('a worker reports that it only decrypts', async () => {
  const { open } = await applications();
  const [encrypting, stopping] = [await open(keyed(KEY)), await open(decrypting(KEY))];
  await encrypting.workers.start({ name: 'encrypting', queues: ['default'] });
  await stopping.workers.start({ name: 'stopping', queues: ['default'] });
  const workers = await waitFor('both reports', async () => {
    const listed = await stopping.admin.workers();
    return listed.length === 2 && listed;
  });
  const { ids } = encrypting.queue.connection.keyring;
  expect(Object.fromEntries(workers.map((each) => [each.name, [each.keyIds, each.decryptOnly]]))).toEqual({
    encrypting: [ids, undefined],
    stopping: [ids, true],
  });
});
