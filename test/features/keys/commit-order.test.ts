import { expect, it } from 'vitest';
import { Tracker } from '../../../lib/features/tracking/index.js';
import { firedBy } from '../../support/feature-fixture.js';
import { job } from '../../support/site.js';
import { type Database, describeOnDatabases, describeOnServers, Workflow } from './database.js';

const POLICIES = ['drop', 'join', 'replace'] as const;
const SEQUENCES = POLICIES.flatMap((a) => POLICIES.flatMap((b) => POLICIES.map((c) => [a, b, c])));
const REPLACE = { uniqueKey: 'k', onDuplicate: 'replace' } as const;
const PLACES = [{ queue: 'default' }, { queue: 'ordered', group: 'g' }];

describeOnDatabases('keyed pushes in transactions', (open) => {
  it.for(PLACES)(
    'return the same ids and leave the same jobs as without them (queue $queue)',
    async (place) => {
      const { queue, committed } = await open();
      const inTurn = async (calls, push) =>
        [await push(calls[0]), await push(calls[1]), await push(calls[2])].flat();
      const ways = {
        without: (calls) => inTurn(calls, (entries) => queue.pushMany(entries)),
        each: (calls) =>
          inTurn(calls, (entries) => committed((transaction) => queue.pushMany(entries, { transaction }))),
        shared: (calls) =>
          committed((transaction) => inTurn(calls, (entries) => queue.pushMany(entries, { transaction }))),
        oneCall: (calls) => committed((transaction) => queue.pushMany(calls.flat(), { transaction })),
        oneCallWithout: (calls) => queue.pushMany(calls.flat()),
      };
      let expected;
      for (const [way, push] of Object.entries(ways)) {
        const calls = [0, 1, 2].map((turn) =>
          SEQUENCES.map((each) => ({ ...place, job: job(), uniqueKey: way + each, onDuplicate: each[turn] })),
        );
        const ids = await push(calls);
        const owners = await Promise.all(
          SEQUENCES.map((each) => queue.find(way + each, { queue: place.queue })),
        );
        const places = [...ids, ...owners.map(({ id }) => id)].map((id) => id && ids.indexOf(id));
        expect.soft(places, way).toEqual((expected ??= places));
      }
      expect(await queue.size(place.queue)).toBe(5 * SEQUENCES.length);
    },
  );

  it('cancel no later job if a placed replacement has left the history before its intent is applied', async () => {
    const { main, backend, queue, committed, runAll } = await open();
    const id = await committed((transaction) =>
      queue.push(job('gone'), { ...PLACES[1], ...REPLACE, transaction }),
    );
    // Version 0.4.0 ran the job and accepted the next push, without reading the intent.
    await backend.removeJob('ordered', id);
    await main.connection.feature(Tracker).records.update(id, () => null);
    Object.assign(main.connection, { keys: null });
    await queue.push(job('later'), { ...PLACES[1], uniqueKey: 'k' });
    expect(await runAll('ordered')).toEqual(['later']);
    expect(await queue.find('k', { queue: 'ordered' })).toBeNull();
  });

  it('keep the place of a replacement in its ordered group', async () => {
    const { queue, committed, runAll } = await open();
    for (const firesTimers of [true, false]) {
      await queue.push(job('delayed plan'), { ...PLACES[1], uniqueKey: 'k', delaySeconds: 600 });
      for (const label of ['plan 1', 'invoice 1', 'plan 2', 'invoice 2']) {
        const options = { ...PLACES[1], ...(label.startsWith('plan') && REPLACE) };
        await committed((transaction) => queue.push(job(label), { ...options, transaction }));
      }
      expect(await runAll('ordered', { firesTimers })).toEqual(['invoice 1', 'plan 2', 'invoice 2']);
      expect(await queue.size('ordered')).toBe(0);
    }
  });
});

/** Pushes a replacement, and leaves its transaction open. */
async function pushSlowly({ queue, begin }: Database, label: string, place = {}) {
  const transaction = await begin();
  const id = await queue.push(job(label), { ...REPLACE, ...place, transaction });
  return { id, commit: () => transaction.commit() };
}

describeOnServers('overlapping transactions', (open) => {
  it('find the workflow that parks while they push its key', async () => {
    const { main, queue, process, committed, runAll } = await open();
    main.handler = ({ steps }) => steps.waitFor('go');
    for (const onDuplicate of ['drop', 'join'] as const) {
      for (const repeat of [new Workflow('repeat'), job('repeat')]) {
        const uniqueKey = onDuplicate + repeat.constructor.name;
        let first: string;
        const slow = process(async (name, call) => {
          if (name !== 'store') return call();
          first = await queue.push(new Workflow('first'), { uniqueKey });
          await runAll();
          return call();
        });
        const id = await committed((transaction) =>
          slow.queue.push(repeat, { uniqueKey, onDuplicate, transaction }),
        );
        expect([id, await queue.size()]).toEqual([onDuplicate === 'join' ? first : null, 0]);
      }
    }
  });

  it('run one of the jobs that they push while their key is ending', async () => {
    const { queue, begin, runAll } = await open();
    await (await queue.batch([{ job: job('old'), uniqueKey: 'k', track: true }])).cancel();
    const transactions = [await begin(), await begin()];
    for (const transaction of transactions) await queue.push(job('new'), { uniqueKey: 'k', transaction });
    for (const transaction of transactions) await transaction.commit();
    expect(await runAll()).toEqual(['new']);
  });

  it('let a started workflow finish before an earlier replacement', async () => {
    const database = await open();
    const { main, queue, runAll, statesOf } = database;
    main.handler = (delivery, { label }) => label === 'latest' && delivery.steps.waitFor('go');
    const late = await pushSlowly(database, 'late');
    const latest = await queue.push(new Workflow('latest'), REPLACE);
    await runAll();
    await late.commit();
    expect(await runAll()).toEqual([]);
    await (await queue.find('k')).signal('go');
    expect(await runAll()).toEqual(['latest', 'late']);
    expect(await statesOf([latest, late.id])).toEqual(['succeeded', 'succeeded']);
  });

  it('do not store the repeat of a workflow that parks between their lookups', async () => {
    const { main, queue, process, committed, runAll } = await open();
    main.handler = ({ steps }) => steps.waitFor('go');
    await queue.push(new Workflow('first'), { uniqueKey: 'k' });
    const calls = [];
    const slow = process((name, call) => (calls.push(name), runAll().then(call)));
    const id = await committed((transaction) =>
      slow.queue.push(new Workflow('repeat'), { uniqueKey: 'k', transaction }),
    );
    expect(id).toBeNull();
    // A producer may lack the permission to delete it again.
    expect(calls).not.toContain('store');
  });

  it('do not join a replacement that was rolled back, or that only their snapshot still shows', async () => {
    const { queue, begin, runAll } = await open();
    const transaction = await begin();
    await queue.push(job('rolled back'), { ...REPLACE, transaction });
    await transaction.rollback();
    await transaction.begin();
    expect(await queue.push(job('replaced'), { uniqueKey: 'k', transaction })).not.toBeNull();
    await queue.push(job('first'), { ...REPLACE, transaction });
    await transaction.commit();
    await transaction.begin({ isolationLevel: 'repeatable read' });
    await transaction.execute('select count(*) from kinetis_queue_state_records');
    expect(await runAll()).toEqual(['first']);
    await queue.push(job('second'), { uniqueKey: 'k', onDuplicate: 'join', transaction });
    await transaction.commit();
    expect(await runAll()).toEqual(['second']);
  });

  it.for(PLACES)(
    'run an earlier replacement only if the later one has started (queue $queue)',
    async (place) => {
      const database = await open();
      const { main, queue, runAll, statesOf } = database;
      for (const firesTimers of [true, false]) {
        const [late, inTime] = [
          await pushSlowly(database, 'late', place),
          await pushSlowly(database, 'in time', place),
        ];
        const latest = await queue.push(job('latest'), { ...REPLACE, ...place });
        await inTime.commit();
        const joined = await database.committed((transaction) =>
          queue.push(job(), { ...place, uniqueKey: 'k', onDuplicate: 'join', transaction }),
        );
        expect(joined).toBe(latest);
        expect(await runAll(place.queue, { firesTimers })).toEqual(['latest']);
        await late.commit();
        expect(await runAll(place.queue)).toEqual(['late']);
        expect(await statesOf([late.id, inTime.id, latest])).toEqual(['succeeded', 'cancelled', 'succeeded']);
      }

      const slow = [];
      for (const label of ['v1', 'v2', 'v3']) slow.push(await pushSlowly(database, label, place));
      await queue.push(job('v4'), { ...REPLACE, ...place, maxAttempts: 2, backoff: 0 });
      main.handler = async () => {
        main.handler = () => undefined;
        for (const index of [0, 2, 1]) await slow[index].commit().then(() => firedBy(main.connection));
        throw new Error('Try again.');
      };
      expect(await runAll(place.queue)).toEqual(['v4', 'v4', 'v3']);
    },
  );
});
