import { type ExplainedNode, explainNodes } from '../../api/index.js';
import { BATCH_STATES, type BatchStatus, COUNTS } from '../../features/batches/index.js';
import { formatCount, UNKNOWN } from '../../internal/format.js';
import { truncateText } from '../../queue/truncate.js';
import { button } from '../actions.js';
import { flowGraph } from '../charts.js';
import {
  badge,
  card,
  empty,
  facts,
  jobLink,
  link,
  nextPage,
  progress,
  shortIdOf,
  siteCards,
  table,
  tabs,
  time,
} from '../components.js';
import { errorPreview } from '../errors.js';
import type { Content } from '../html.js';
import type { Site } from '../site.js';
import { type Page, Rejection, type Visit } from '../visit.js';

/** A flow is drawn if it fits on one page. */
const PAGE_SIZE = 60;
const RECENT_PER_STATE = 10;

const titleOf = ({ name, kind, id }: BatchStatus): string => name ?? `${kind} …${shortIdOf(id)}`;
const bar = ({ total, succeeded }: BatchStatus): Content => progress('Succeeded jobs', succeeded, total);

export function batchesPage(visit: Visit): Page {
  const { cursor } = visit.params;
  const chosen = BATCH_STATES.find((each) => each === visit.params['state']);
  const body = siteCards(visit, 'Batches and flows', async (site) => {
    await visit.assertMay('view', site, null);
    const queries = chosen
      ? [{ state: chosen, cursor }]
      : BATCH_STATES.map((state) => ({ state, limit: RECENT_PER_STATE }));
    const pages = await site.cached(['batches', queries], () =>
      Promise.all(queries.map((query) => site.admin.batches.list(query))),
    );
    const batches = pages
      .flatMap((page) => page.batches)
      .sort((a, b) => Number(b.createdAt) - Number(a.createdAt));
    const list = table(batches, ({ id }) => id, [
      ['Name', (batch) => link({ page: 'batch', connection: site.name, id: batch.id }, titleOf(batch))],
      ['Succeeded', bar, 'wide'],
      ['State', ({ state }) => badge(state)],
      ['Kind', ({ kind }) => kind],
      ['Failed', ({ failed }) => formatCount(failed), 'number'],
      ['Created', ({ createdAt }) => time(createdAt), 'number'],
    ]);
    return [
      batches.length === 0
        ? empty('There are none. Create one with `queue.batch()` or `queue.flow()`.')
        : list,
      chosen && nextPage(visit, site, pages[0]?.cursor ?? null),
    ];
  });
  return {
    title: 'Batches',
    actions: tabs(visit, 'state', ['recent', ...BATCH_STATES], chosen ?? 'recent'),
    body,
  };
}

export async function batchPage(visit: Visit): Promise<Page> {
  const { site, params } = visit;
  const { cursor } = params;
  const state = COUNTS.find((each) => each === params['state']);
  const id = visit.required('id');
  await visit.assertMay('view', site, null);
  const [batch, page] = await site.cached(['batch', id, state, cursor], () =>
    Promise.all([
      site.queue.batch(id).status(),
      site.admin.batches
        .nodes(id, { state, limit: PAGE_SIZE, cursor })
        .then(
          async (found) => found && { ...found, nodes: await explainNodes(site.connection, found.nodes) },
        ),
    ]),
  );
  if (batch === null || page === null)
    throw new Rejection(404, 'There is no such batch or flow, or its retention has ended.');
  const visible = await visit.visible(site, page.nodes);
  const nodes = await Promise.all(visible.map((node) => withoutHidden(visit, node)));
  const isDrawn = batch.kind === 'flow' && nodes.length > 0 && nodes.length === batch.total;
  const tiles = COUNTS.map((each) => [
    each.charAt(0).toUpperCase() + each.slice(1),
    link({ page: 'batch', connection: site.name, id, state: each }, formatCount(batch[each])),
  ]);
  const isPartial = cursor !== undefined || page.cursor !== null;
  const none = `No jobs were found${isPartial ? ' on this page. The other pages were not searched' : ''}.`;
  const list = [
    nodes.length > 0 && nodeTable(visit, site, nodes),
    page.nodes.length === 0 && empty(none),
    nodes.length < page.nodes.length && empty('The jobs of queues that you may not view are left out.'),
  ];
  const end = batch.finishedAt
    ? ['finished ', time(batch.finishedAt)]
    : ['deadline ', time(batch.deadlineAt)];
  return {
    title: titleOf(batch),
    lead: [
      badge(batch.state),
      ` A ${batch.kind}${batch.sealed ? '' : ' that is still open'}, created `,
      time(batch.createdAt),
      ', ',
      end,
    ],
    actions: [
      batch.failed > 0 && batch.state !== 'cancelled' && button(visit, site, 'retry-batch', { id }),
      batch.state !== 'cancelled' &&
        (batch.pending > 0 || !batch.sealed) &&
        button(visit, site, 'cancel-batch', { id }),
    ],
    body: [
      facts(Object.fromEntries(tiles), 'tiles'),
      isDrawn && card('Graph', flowGraph(site, nodes)),
      tabs(visit, 'state', ['all', ...COUNTS], state ?? 'all'),
      card('Jobs', [list, nextPage(visit, site, page.cursor)], bar(batch)),
    ],
  };
}

/** Hides the names of the dependencies that the user may not view, and the message of an error, which may quote them. */
async function withoutHidden(visit: Visit, node: ExplainedNode): Promise<ExplainedNode> {
  const after = node.after.map((name, index) => ({ name, queue: node.afterQueues?.[index] ?? null }));
  const shown = new Set((await visit.visible(visit.site, after)).map(({ name }) => name));
  if (after.every(({ name }) => shown.has(name))) return node;
  const waitsFor = node.waitsFor.map((name) => (shown.has(name) ? name : '(hidden)'));
  return { ...node, waitsFor, error: node.error && { name: node.error.name, message: '(hidden)' } };
}

function nodeTable(visit: Visit, site: Site, nodes: readonly ExplainedNode[]): Content {
  return table(nodes, ({ name }) => name, [
    ['Node', ({ name, id, error }) => [name, errorPreview(visit, site, id ?? '', error)]],
    ['Job', ({ id, queue, job }) => (id ? jobLink(site, { id, queue, name: job }) : UNKNOWN)],
    ['State', ({ state }) => badge(state)],
    ['Waits for', ({ waitsFor, why }) => why ?? truncateText(waitsFor.join(', '), 300)],
  ]);
}
