// Passes markers from job to job, and searches the stores, the logs and the displays for them. Each handler cuts the markers
// out of what it receives, and quotes them in every output.
import { describe, expect, test } from 'vitest';
import { defineJob, type JobDelivery } from '../../lib/index.js';
import { everythingIn } from '../backends/security/support/said.js';
import { waitFor } from '../support/eventually.js';
import { KEY, reveals } from './support.js';
import { SITES, watchedStores } from './watched-stores.js';

const CHUNK_SIZE = 3;
const MARKERS = /marker-[\w-]+-here/g;

const markerOf = (name: string) => `marker-${name.replaceAll(/\W+/g, '-')}-here`;

function defineClasses(sensitive: string[] | false) {
  return {
    Relay: defineJob('relay', { sensitive }),
    Parent: defineJob('parent', { sensitive, steps: true }),
    Member: defineJob('member', { sensitive, queue: 'chunks' }),
  };
}

// The argument is not named `token`, which logs and displays hide without a mark.
const MARKED = defineClasses(['code']);
const WORKER_CLASSES = { marks: MARKED, 'does not mark': defineClasses(false) };

/** What one route pushes with. Every job has its own marker, and is named after the route and its own role. */
function toolsOf(route: string, queue) {
  const dataOf = (role: string, fields = {}) => {
    const name = `${route}: ${role}`;
    return { name, code: markerOf(name), ...fields };
  };
  return {
    queue,
    relay: (role: string, fields?) => new MARKED.Relay(dataOf(role, fields)),
    parent: (role: string, fields?) => new MARKED.Parent(dataOf(role, fields)),
    chunk: (ends: string) =>
      queue.pushMany(
        ['first', 'second', 'last'].map((role) => ({
          job: new MARKED.Member(dataOf(role, { ends })),
          maxAttempts: 1,
        })),
      ),
  };
}

const chunkRoute = (ends: string) => ({
  quotes: ['first', 'second', 'last'],
  push: ({ chunk }) => chunk(ends),
});

/** How markers reach the job `last`, and whose markers it must get. */
const ROUTES = {
  'a job on its own': {
    quotes: ['last'],
    push: async ({ queue, relay }) => {
      await queue.push(relay('succeeds'));
      await queue.push(relay('last', { fails: true }), { maxAttempts: 2, backoff: 0 });
    },
  },
  'one error of a chunk': chunkRoute('throws'),
  'the replies of a chunk': chunkRoute('replies'),
  'the errors among the replies of a chunk': chunkRoute('rejects'),
  'a flow of depth three': {
    quotes: ['first', 'second', 'last'],
    push: ({ queue, relay }) =>
      queue.flow({
        first: relay('first'),
        second: { job: relay('second', { reads: 'flow' }), after: ['first'] },
        sibling: { job: relay('sibling', { reads: 'flow' }), after: ['second'] },
        last: { job: relay('last', { reads: 'flow', fails: true }), after: ['second'] },
      }),
  },
  'a flow through a job without secrets': {
    quotes: ['first'],
    push: ({ queue, relay }) =>
      queue.flow({
        first: relay('first'),
        second: { job: relay('second', { reads: 'flow', code: undefined }), after: ['first'] },
        last: { job: relay('last', { reads: 'flow', fails: true, code: undefined }), after: ['second'] },
      }),
  },
  // The delivery that quotes the markers replays the step that has read them.
  'a flow through the step of a parked job': {
    quotes: ['first', 'second', 'last'],
    push: ({ queue, relay, parent }) =>
      queue.flow({
        first: relay('first'),
        second: { job: parent('second', { reads: 'flow' }), after: ['first'] },
        last: { job: parent('last', { reads: 'flow', fails: true }), after: ['second'] },
      }),
  },
  'a flow through the cursor of a step': {
    quotes: ['first', 'last'],
    push: ({ queue, relay, parent }) =>
      queue.flow({
        first: relay('first'),
        last: { job: parent('last', { reads: 'flow', hasCursor: true, fails: true }), after: ['first'] },
      }),
  },
  'the result of a grandchild': {
    quotes: ['last', 'last child', 'last child child'],
    push: ({ queue, parent }) => queue.push(parent('last', { depth: 2, fails: true })),
  },
  'the error of a grandchild': {
    quotes: ['last', 'last child', 'last child child'],
    push: ({ queue, parent }) => queue.push(parent('last', { depth: 2, fails: true, childFails: true })),
  },
  'result() in the jobs of a chain': {
    quotes: ['first', 'second', 'last'],
    push: ({ queue, relay }) =>
      queue.chain([
        relay('first'),
        relay('second', { reads: 'result', of: 'first' }),
        relay('last', { reads: 'result', of: 'second', fails: true }),
      ]),
  },
  'result() in the callback of a batch': {
    quotes: ['first', 'last'],
    push: ({ queue, relay }) =>
      queue.batch([relay('first')], {
        onSuccess: relay('last', { reads: 'result', of: 'first', fails: true }),
      }),
  },
  'results() in the callback of a flow': {
    quotes: ['first', 'last'],
    push: ({ queue, relay }) =>
      queue.flow({ first: relay('first') }, { onSuccess: relay('last', { reads: 'batch', fails: true }) }),
  },
};

/** Registers the handlers. Returns the id of each job that has run, and the markers that it has quoted. */
function addHandlers({ queue, handle }, classes: typeof MARKED) {
  const ran = new Map<string, { id: string; markers: string[] }>();
  const read = ({ name, reads, of }, delivery: JobDelivery) => {
    if (reads === 'flow') return delivery.results();
    if (reads === 'batch') return queue.batch(delivery.batchId).results();
    return reads && queue.job(ran.get(name.replace(/\w+$/, of)).id).result();
  };
  /** Each job writes another URL, so hiding the whole string that a job has received is not enough. */
  const quote = async ({ name }, delivery: JobDelivery, received: unknown) => {
    const markers = [...new Set(JSON.stringify(received).match(MARKERS))];
    ran.set(name, { id: delivery.id, markers });
    delivery.log(`Sending ${markers.join(' and ')}`);
    await delivery.progress({ markers });
    return `https://example.com/${delivery.id}?${markers.map((marker) => `t=${marker}`).join('&')}`;
  };
  const end = ({ fails }, url: string) => {
    if (fails) throw Object.assign(new Error(`${url} was rejected.`), { url });
    return { url };
  };

  handle(classes.Relay, async ({ data }, delivery) =>
    end(data, await quote(data, delivery, [data.code, await read(data, delivery)])),
  );
  handle(classes.Parent, async ({ data }, delivery) => {
    const { steps } = delivery;
    const { depth = 0, childFails } = data;
    const readOnce = async ({ cursor, checkpoint }) => {
      if (!data.hasCursor) return read(data, delivery);
      if (cursor !== undefined) return cursor;
      await checkpoint(await read(data, delivery));
      throw new Error('Once more.');
    };
    const received = [data.code, await steps.run('read', readOnce, { maxAttempts: 2, backoff: 0.01 })];
    if (depth > 0) {
      const name = `${data.name} child`;
      // A producer always marks: an unmarked argument is stored as it is.
      const Child = depth > 1 ? MARKED.Parent : MARKED.Relay;
      const child = new Child({
        name,
        code: markerOf(name),
        depth: depth - 1,
        fails: childFails,
        childFails,
      });
      received.push(await steps.job('child', child).catch(({ cause }) => cause.message));
    }
    await steps.sleep('park', { seconds: 0.01 });
    return end(data, await quote(data, delivery, received));
  });
  handle(
    classes.Member,
    async (jobs, deliveries) => {
      const codes = jobs.map(({ data }) => data.code);
      const urls = await Promise.all(jobs.map(({ data }, index) => quote(data, deliveries[index], codes)));
      const { ends } = jobs[0].data;
      if (ends === 'throws') throw new Error(`${urls[0]} was rejected.`);
      return urls.map((url) => (ends === 'rejects' ? new Error(`${url} was rejected.`) : { url }));
    },
    { chunk: { size: CHUNK_SIZE, waitSeconds: 60 } },
  );
  return ran;
}

/** Runs the routes one after another. Returns the markers that each kind of output reveals. */
async function revealedBy(routes: string[], [jobs, state]: string[], classes: typeof MARKED, keys = [KEY]) {
  const { written, open } = await watchedStores(jobs, state, keys);
  const [producer, worker] = [await open(), await open()];
  const ran = addHandlers(worker, classes);
  await worker.workers.start({ queues: ['default', 'chunks'], concurrency: 10 });
  const hasEnded = async ({ id }) => (await producer.queue.job(id).status()).finishedAt !== null;
  for (const route of routes) {
    await ROUTES[route].push(toolsOf(route, producer.queue));
    const last = await waitFor(`the last job of ${route}`, () => ran.get(`${route}: last`));
    const exact = ROUTES[route].quotes.map((role) => markerOf(`${route}: ${role}`));
    expect(last.markers.toSorted()).toEqual(exact.toSorted());
  }
  await waitFor('every job to end', async () =>
    (await Promise.all([...ran.values()].map(hasEnded))).every(Boolean),
  );

  const shown: unknown[] = [await worker.admin.search({ queues: ['default', 'chunks'] })];
  for (const { id } of ran.values()) {
    const job = worker.queue.job(id);
    const { args: _exact, ...details } = await job.details();
    shown.push(await worker.admin.explain(id), await job.status(), details, await job.steps());
  }
  await Promise.all([worker.close(), producer.close()]);
  const planted = [...ran.keys()].map(markerOf);
  const foundIn = (text: string) => planted.filter((marker) => reveals(text, marker));
  return {
    stores: foundIn(written.join('')),
    logs: foundIn(everythingIn([worker.logs, producer.logs])),
    displays: foundIn(everythingIn(shown)),
  };
}

const NOTHING = { stores: [], logs: [], displays: [] };
const ALL_ROUTES = Object.keys(ROUTES);
const MEMORY = ['memory', 'memory'];

describe('on memory', { tags: ['no-server'] }, () => {
  test('without a key and without marks in the worker, the search finds markers in every output', async () => {
    const route = 'a flow of depth three';
    const revealed = await revealedBy([route], MEMORY, WORKER_CLASSES['does not mark'], []);
    for (const markers of Object.values(revealed)) expect(markers).toContain(markerOf(`${route}: first`));
  });

  test.each(ALL_ROUTES)('without a key, no log or display reveals the markers of %s', async (route) => {
    expect(await revealedBy([route], MEMORY, MARKED, [])).toMatchObject({ logs: [], displays: [] });
  });

  for (const [kind, classes] of Object.entries(WORKER_CLASSES))
    test.each(ALL_ROUTES)(`a worker that ${kind} the arguments reveals no marker of %s`, async (route) => {
      expect(await revealedBy([route], MEMORY, classes)).toEqual(NOTHING);
    });
});

test.each(SITES.filter(([jobs]) => jobs !== 'memory'))(
  'on %s with the state in %s, a worker that does not mark the arguments reveals no marker',
  { tags: ['release'] },
  async (...site) => {
    expect(await revealedBy(ALL_ROUTES, site, WORKER_CLASSES['does not mark'])).toEqual(NOTHING);
  },
);
