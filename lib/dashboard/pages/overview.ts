import { countInbox, describeRows, Inbox } from '../../features/inbox/index.js';
import { outboxOf } from '../../features/outbox/index.js';
import { formatCount, formatJobs } from '../../internal/format.js';
import { historyCard, outcomeChart } from '../charts.js';
import { attempt, badge, card, facts, link, prose, queueLink, siteCards, slicePage } from '../components.js';
import { describeFinding, type FindingParts } from '../findings.js';
import { markup, type ResolvedContent } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';
import { countTiles, formatSum, queueList } from './queues.js';

/** These leave room for the first queues on a laptop's screen. More than a few concerns get one line each. */
const CONCERNS = { shown: 4, unfolded: 2, perPage: 20 };
/** These affect every queue, also for a viewer who may see only some. */
const SERVER_CAUSES = ['rejecting', 'locked', 'slow-server'];
const LEVELS = ['unavailable', 'problem', 'warning', 'checking', 'ok', 'note'] as const;

interface Concern {
  readonly level: (typeof LEVELS)[number];
  /** It is called only for the concerns on the page. */
  describe(): FindingParts;
  /** It lets a live update keep the right one unfolded. */
  readonly key?: string;
  /** It says that a check did not run. */
  readonly isGap?: boolean;
}

export function overviewPage(visit: Visit): Page {
  const sites = visit.selectedSites;
  const body = [
    card(
      'Needs attention',
      attempt(visit, () => attention(visit, CONCERNS.shown)),
    ),
    totals(visit),
    siteCards(visit, 'Queues', (site) => queueList(visit, site)),
    historyCard(visit, undefined, outcomeChart),
    sites.map((site) => outboxCard(visit, site)),
    sites.map((site) => inboxCard(visit, site)),
  ];
  return { title: 'Overview', body };
}

export function findingsPage(visit: Visit): Page {
  return {
    title: 'Findings',
    body: card(
      'Needs attention',
      attempt(visit, () => attention(visit, CONCERNS.perPage)),
    ),
  };
}

/** One page of the concerns, the worst first. Those after the first `shown` are folded. */
async function attention(visit: Visit, shown: number): Promise<ResolvedContent> {
  const concerns = (await Promise.all(visit.selectedSites.map((site) => concernsOf(visit, site)))).flat();
  if (concerns.every(({ level }) => level === 'note')) {
    const hasGaps = concerns.some(({ isGap }) => isGap);
    concerns.push({
      level: 'ok',
      describe: () => ({
        text: hasGaps ? 'The checks that ran found no problem.' : 'Nothing needs attention.',
      }),
    });
  }
  concerns.sort((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level));
  const target = { page: 'findings', connection: visit.params['connection'] };
  const page = slicePage(visit, concerns, CONCERNS.perPage, 'findings', target);
  const described = page.items.map((concern) => ({ ...concern, ...concern.describe() }));
  const isUnfolded = described.filter(({ details }) => Boolean(details)).length <= CONCERNS.unfolded;
  const items = described.map(({ level, key, text, details }) => {
    const rest =
      details && markup`<details${isUnfolded && ' open'}><summary>Details</summary>${details}</details>`;
    return markup`<li data-key="${key}">${badge(level)}<div class="finding"><p>${text}</p>${rest}</div></li>`;
  });
  const more = items.splice(shown);
  const rest = concerns.slice(shown);
  const urgent = rest.filter(({ level }) => level === 'problem' || level === 'warning').length;
  return [
    markup`<ul class="list">${items}</ul>`,
    more.length === 0
      ? page.links
      : markup`<details><summary>${formatCount(rest.length)} more${urgent > 0 && `, of which ${formatCount(urgent)} ${urgent === 1 ? 'needs' : 'need'} attention`}</summary><ul class="list">${more}</ul>${page.links}</details>`,
  ];
}

async function concernsOf(visit: Visit, site: Site): Promise<Concern[]> {
  // The counts and the workers show an outage sooner than a whole diagnosis does.
  const results = await Promise.allSettled([site.findings(), site.rows(), site.fleet()]);
  const outage = results.find((result) => result.status === 'rejected');
  const early = results[0].status === 'fulfilled' ? results[0].value : null;
  // The probe may have found the reason while the counts were timing out.
  const latest = outage && early?.isComplete === false ? await site.findings().catch(() => early) : early;
  const { findings = [], isComplete = true } = latest ?? {};
  const concerns: Concern[] = [];
  if (outage)
    concerns.push({
      level: 'unavailable',
      describe: () => ({
        text: prose(
          `The connection ${site.name} cannot be checked. ${visit.rejectionOf(outage.reason).message}`,
        ),
      }),
    });
  else if (!isComplete)
    concerns.push({ level: 'checking', describe: () => ({ text: `Watching the connection ${site.name}…` }) });
  for (const finding of findings) {
    const { cause, level, detail, queue = null } = finding;
    if (cause === 'unchecked' && detail) visit.warn(detail);
    const repeatsOutage = cause === 'unchecked' && outage !== undefined && finding.topic === 'queues';
    if (cause === 'checked' || repeatsOutage) continue;
    // Every viewer must learn that a check did not run. Such a finding names no queue.
    const isGap = cause === 'unchecked' || cause === 'partly-checked';
    if ((isGap && queue === null) || (await visit.may('view', site, queue)))
      concerns.push({
        level: level === 'ok' ? 'note' : level,
        key: [site.name, finding.topic, cause].join(),
        describe: () => describeFinding(visit, site, finding),
        isGap,
      });
    else if (level !== 'ok' && SERVER_CAUSES.includes(cause))
      concerns.push({
        level,
        describe: () => ({
          text: `A server of the connection ${site.name} needs attention. You may not view the details.`,
        }),
      });
  }
  return concerns;
}

async function totals(visit: Visit): Promise<ResolvedContent> {
  const { connection } = visit.params;
  const ofSites = <Value>(read: (site: Site) => Promise<Value>) =>
    Promise.all(visit.selectedSites.map((site) => read(site).catch(() => null)));
  const [rows, workers] = await Promise.all([
    ofSites(async (site) => visit.visible(site, await site.rows())),
    ofSites(async (site) => {
      await visit.assertMay('view', site, null);
      return (
        (await site.fleet())?.workers.filter(({ state }) => state !== 'silent').length ??
        ((await site.rows()).length > 0 || visit.sites.length === 1 ? null : 0)
      );
    }),
  ]);
  const counts = countTiles(rows.flat(), (state, text) => link({ page: 'search', connection, state }, text));
  return facts({ ...counts, Workers: link({ page: 'workers', connection }, formatSum(workers)) }, 'tiles');
}

/** No queue counts these jobs, and their number matters most while the broker is down. */
async function outboxCard(visit: Visit, site: Site): Promise<ResolvedContent> {
  const outbox = outboxOf(site.connection);
  if (outbox === null || !(await visit.may('view', site, null))) return null;
  const home = visit.sites.find(({ name }) => name === outbox.name);
  const subject =
    home && (await visit.may('view', home, outbox.queue))
      ? queueLink(home, outbox.queue, 'outbox')
      : 'outbox';
  const body = attempt(visit, async () => {
    const { ready, delayed } = await site.cached('outbox', () => outbox.counts());
    return markup`<p class="note">The ${subject} has ${formatJobs(ready)} to relay now, and ${formatCount(delayed)} for later.</p>`;
  });
  return card(`Outbox of ${site.name}`, body);
}

async function inboxCard(visit: Visit, site: Site): Promise<ResolvedContent> {
  if (!(await visit.may('view', site, null))) return null;
  const count = () => site.cached('inbox', () => countInbox(site.connection));
  // Without the option, only the CLI finds rows.
  const isShown = site.connection.feature(Inbox).table !== null || (await count().catch(() => null)) !== null;
  if (!isShown) return null;
  const body = attempt(visit, async () => {
    const inbox = await count();
    return inbox && markup`<p class="note">The inbox has ${describeRows(inbox)}.</p>`;
  });
  return card(`Inbox of ${site.name}`, body);
}
