// @module-tag no-server
import * as v from 'valibot';
import { expect, it, vi } from 'vitest';
import { memory } from '../../lib/backends/memory/memory.js';
import type { BuiltInBackend, StateStoreBackend } from '../../lib/contract/index.js';
import { Records, StateClient, WithEffects } from '../../lib/state/index.js';
import { testBackendContext } from '../../lib/testing.js';
import { wrap } from '../support/feature-fixture.js';

async function open() {
  const store = ((await memory()(testBackendContext())) as StateStoreBackend).stateStore();
  const [calls, warnings]: [string[], string[]] = [[], []];
  const counters = () => {
    const client = new StateClient(
      wrap(store, {}, (name, call) => (calls.push(name), call())),
      (message) => warnings.push(message),
    );
    return new Records<{ count: number }>(() => client, {
      kind: 'counter',
      schema: v.object({ count: v.number() }),
      storage: () => ({}),
    });
  };
  return { counters, calls, warnings };
}

const increment = (value: { count: number } | null) => ({ ...value, count: (value?.count ?? 0) + 1 });

it('loses none of the updates of several processes, and combines those of each', async () => {
  const { counters, calls } = await open();
  const processes = [counters(), counters(), counters()];
  await Promise.all(
    processes.flatMap((each) => Array.from({ length: 200 }, () => each.update('a', increment))),
  );
  expect((await counters().read('a')).value).toEqual({ count: 600 });
  expect(calls.length).toBeLessThan(60);
});

it('rejects only the update whose change throws', async () => {
  const records = (await open()).counters();
  const changes = [increment, increment, () => Promise.reject(new Error('No.')), increment];
  const ends = await Promise.allSettled(changes.map((change) => records.update('a', change)));
  expect(ends.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected', 'fulfilled']);
  expect((await records.read('a')).value).toEqual({ count: 3 });
});

it.for(['{"count":"s3cret"}', 's3cret{'])(
  'treats the record %s as absent, and does not log it',
  async (value) => {
    const { counters, warnings } = await open();
    const records = counters();
    await records.client.update('counter', 'a', () => ({ value }));
    expect((await records.read('a')).value).toBeNull();
    expect(warnings).toEqual([expect.not.stringContaining('s3cret')]);
    expect((await records.update('a', increment)).value).toEqual({ count: 1 });
  },
);

it('keeps the fields that it does not know', async () => {
  const records = (await open()).counters();
  await records.client.update('counter', 'a', () => ({ value: '{"count":1,"later":true}' }));
  expect((await records.update('a', increment)).record?.value).toBe('{"count":2,"later":true}');
});

it('only checks an absent record that its completion leaves absent', async () => {
  const backend = (await memory()(testBackendContext())) as StateStoreBackend & BuiltInBackend;
  const commit = vi.spyOn(backend, 'commit');
  const client = new StateClient(backend.stateStore(), () => undefined, {
    backend,
    isOwnStateStore: true,
    staging: null,
  });
  const records = new Records<object>(() => client, {
    kind: 'work',
    schema: v.object({}),
    storage: () => ({}),
  });
  const writes = [records.creationOf('result', {})];
  const view = await records.update(
    'a',
    () => new WithEffects({}, { completion: () => ({ value: null, writes }) }),
  );
  expect(commit.mock.calls).toEqual([[{ writes, checks: [{ kind: 'work', name: 'a', ifVersion: null }] }]]);
  expect([view.value, (await records.read('result')).value]).toEqual([null, {}]);
});
