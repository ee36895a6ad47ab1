import { describe, expect, it } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { shop, Site } from './support.js';

/** Deletes pages of a journal, as a failover to a replica that lacks them does. */
async function lose(site: Site, id: string, pages: number[]): Promise<void> {
  if (site.ran.includes('invoice')) return;
  const writes = pages.map((page) => ({
    kind: 'steps-page',
    name: `${id}:${page}`,
    ifVersion: 'new',
    put: null,
  }));
  const outcomes = await site.servers.state.stateStore().write(writes);
  expect(outcomes.map(({ status }) => status)).toEqual(pages.map(() => 'applied'));
}

/** The first two steps write the pages 0 to 2. */
const order =
  (site: Site, lost: number[]) =>
  async (steps, _, { id }) => {
    await steps.run('load', site.note('load'));
    await site.undoable(steps, 'reserve');
    await steps.run('invoice', () => lose(site, id, lost).then(site.note('invoice')));
    await site.undoable(steps, 'charge');
    await steps.waitFor('shipped');
  };

const DONE = ['load', 'reserve', 'invoice', 'charge'];
const UNDONE = [...DONE, 'undo charge', 'undo reserve'];

describe.for([
  ['with commits', {}],
  ['with a custom state store', { intercept: (_, send) => send() }],
])('%s', { tags: ['no-server'] }, ([, options]) => {
  it.for([[2], [1, 2], [0, 1, 2]])('repeats no step if the pages from %i on are lost', async (lost) => {
    const site = await shop(() => options);
    const job = await site.begin(order(site, lost));
    await job.signal('shipped').then(() => site.drain());
    expect([site.ran, await site.stateOf(job)]).toEqual([DONE, 'succeeded']);
  });
});

it(
  'restores a page that one shard has lost while another kept the next',
  { tags: ['no-server'] },
  async () => {
    const site = await shop(() => ({ intercept: (_, send) => send() }));
    const job = await site.begin(order(site, [0]));
    await job.cancel().then(() => site.drain());
    expect(site.ran).toEqual(UNDONE);
  },
);

it.for([0, 1, 3])(
  'undoes or lists every step if one shard loses page %i after the job has parked',
  { tags: ['no-server'] },
  async (page) => {
    const site = await shop();
    const job = await site.begin(order(site, []));
    site.ran.length = 0;
    await lose(site, job.id, [page]);
    await job.cancel().then(() => site.drain());
    await site.passEach(3_600, 30);
    expect([...site.ran, ...(await site.owed()).map((name) => `undo ${name}`)].toSorted()).toEqual([
      'undo charge',
      'undo reserve',
    ]);
  },
);

it.for([
  [0, ['load']],
  [1, []],
  [3, ['invoice']],
])(
  'repeats only the step of page %i if that is lost after the job has parked',
  { tags: ['no-server'] },
  async ([page, repeated]) => {
    const site = await shop();
    const job = await site.begin(order(site, []));
    site.ran.length = 0;
    await lose(site, job.id, [page]);
    await job.signal('shipped').then(() => site.drain());
    expect([site.ran, await site.stateOf(job)]).toEqual([repeated, 'succeeded']);
  },
);

it.for([0, 1, 3])(
  'restores the pages although the reply for page %i is lost',
  { tags: ['no-server'] },
  async (page) => {
    let isLost = false;
    const site = await shop(() => ({
      async intercept(name, send, [writes]) {
        const reply = await send();
        if (isLost || name !== 'state.write' || !site.ran.includes('invoice')) return reply;
        isLost = writes.some((write) => write.put && write.name.endsWith(`:${page}`));
        return isLost
          ? writes.map(() => ({ status: 'unknown', error: new ConnectionFailed('Down.') }))
          : reply;
      },
    }));
    const job = await site.begin(order(site, [0, 1, 2]));
    await job.cancel().then(() => site.drain());
    expect([isLost, site.ran]).toEqual([true, UNDONE]);
  },
);

describeOnEachSite('a journal with a lost page', (servers) => {
  it('undoes the steps before and after it', async () => {
    const site = new Site(servers);
    const job = await site.run(order(site, [2]));
    await site.parked();
    await job.cancel();
    await waitFor('the undos', async () => !(await job.steps()).isUndoing);
    expect(site.ran).toEqual(UNDONE);
  });
});
