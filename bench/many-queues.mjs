// What the dashboard and the operator's calls cost when a system has 100 or 1,000 queues.
import { Dashboard } from '../dist/lib/dashboard/handler.js';
import { dashboardSettings } from '../dist/lib/dashboard/options.js';
import { withProxy } from './compare/proxy.mjs';
import { readCommandLine } from './support/command-line.mjs';
import { clientOf, seed } from './support/many-queues.mjs';
import { numberOf, printTargetTable } from './support/target-table.mjs';

const { backends, queues: most } = readCommandLine({ queues: 1_000 }, ['redis', 'postgres', 'mariadb']);

const below = (limit) => ({ goal: `< ${limit}`, isMet: (value) => value < limit });

/** Each view gets a new dashboard, so nothing is cached. */
async function view({ queue }, query) {
  const dashboard = new Dashboard([queue], dashboardSettings({ allowAnonymous: true }), console);
  const { status, body } = await dashboard.handle({ method: 'GET', url: `/?${query}`, headers: {} });
  if (status !== 200 || body.includes('unavailable')) throw new Error(`The page "${query}" failed.`);
  return body;
}

async function searchAllPages({ admin }, options) {
  for (let cursor; cursor !== null;) ({ cursor } = await admin.search({ ...options, cursor }));
}

/** The label, the call and the target for its requests. */
const CALLS = [
  ['The Jobs page', (client) => view(client, 'page=search'), 100],
  ['A text search on that page', (client) => view(client, 'page=search&text=nowhere'), 500],
  ['`search()` for a text, all pages', (client) => searchAllPages(client, { text: 'nowhere' }), 500],
  ['`findings()`', ({ admin }) => admin.findings({ waitedSeconds: 0, observeSeconds: 0 }), 500],
  ['`demand()`', ({ admin }) => admin.demand({ maxAgeSeconds: 0 })],
];

async function* measure(testbed, proxy, queues) {
  const client = await clientOf(proxy.reroute(await testbed.fresh({ kind: 'ours' })).ours);
  try {
    await seed(client, queues);
    await testbed.maintain?.();
    for (const [label, call, limit] of queues === most ? CALLS : CALLS.slice(0, 1)) {
      await call(client);
      const [before, startedAt] = [await proxy.requests(), performance.now()];
      await call(client);
      const [ms, requests] = [performance.now() - startedAt, (await proxy.requests()) - before];
      const text = `${numberOf(requests)} in ${numberOf(ms)} ms`;
      yield [`${label}, ${numberOf(queues)} queues: requests`, requests, limit && below(limit), text];
    }
    if (queues === most)
      yield [
        `The overview, ${numberOf(queues)} queues: KB`,
        Buffer.byteLength(await view(client, '')) / 1_000,
        below(150),
      ];
  } finally {
    await client.close();
  }
}

await printTargetTable(backends, async function* (testbed) {
  for (const queues of [Math.ceil(most / 10), most])
    yield* await withProxy(testbed, {}, (proxy) => Array.fromAsync(measure(testbed, proxy, queues)));
});
