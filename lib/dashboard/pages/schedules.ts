import { describeMissed, type Schedule } from '../../api/index.js';
import { pauseAge } from '../../features/limits/index.js';
import { formatCount, formatWhen } from '../../internal/format.js';
import { button } from '../actions.js';
import {
  badge,
  empty,
  jobParams,
  link,
  nextPage,
  queueLink,
  siteCards,
  table,
  time,
  toneOf,
} from '../components.js';
import { errorPreview } from '../errors.js';
import { type Content, href, markup } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

export function schedulesPage(visit: Visit): Page {
  const { name: wanted, cursor } = visit.params;
  const body = siteCards(visit, 'Schedules', async (site) => {
    const page = await site.cached(['schedules', wanted, cursor], async () => {
      const { schedules } = site.admin;
      return wanted
        ? { schedules: [(await schedules.get(wanted)) ?? []].flat(), cursor: null }
        : schedules.list({ cursor });
    });
    const rows = await visit.visible(site, page.schedules);
    const controls = ({ name, queue, paused, retired, source }: Schedule): Content => {
      const target = { schedule: name, queue: queue ?? undefined };
      if (retired || source === null) return button(visit, site, 'remove-schedule', target);
      const actions = ['run-schedule', paused ? 'resume-schedule' : 'pause-schedule'] as const;
      return actions.map((action) => button(visit, site, action, target));
    };
    const list = table(rows, ({ name }) => name, [
      [
        'Schedule',
        ({ name, job, queue }) =>
          markup`<strong>${name}</strong><div class="quiet">${job} ${queue && ['in ', queueLink(site, queue)]}</div>`,
      ],
      [
        'Timing',
        ({ cron, timeZone, everySeconds }) =>
          cron ? markup`<code>${cron}</code> ${timeZone}` : `every ${formatCount(everySeconds)} s`,
      ],
      ['Next', (schedule) => nextRun(site, schedule)],
      ['Last', ({ lastRunAt }) => time(lastRunAt)],
      ['Recent jobs, newest first', (schedule) => outcomes(visit, site, schedule), 'wide'],
      ['Actions', controls, 'controls'],
    ]);
    return [
      rows.length === 0 ? empty('No schedules were found. Declare one with `provideSchedules()`.') : list,
      nextPage(visit, site, page.cursor),
    ];
  });
  return { title: 'Schedules', body };
}

function nextRun(site: Site, { retired, pause, blocked, queue, nextRunAt }: Schedule): Content {
  if (retired) return markup`${badge('retired')}<div class="quiet">No worker declares it.</div>`;
  if (pause)
    return markup`${badge('paused')} ${pauseAge(pause)}<div class="quiet">It has missed ${describeMissed(pause)}.</div>`;
  if (!blocked) return time(nextRunAt);
  const { jobId: id, skipped, since } = blocked;
  return markup`${badge('blocked')} ${id && link(jobParams(site, { id, queue }), 'by this job')}
    <div class="quiet">${formatCount(skipped)} skipped, the first ${time(since)}</div>`;
}

function outcomes(visit: Visit, site: Site, { recentRuns, queue, error }: Schedule): Content {
  const links = recentRuns.map(({ id, state, scheduledAt }) => {
    const [{ tone, symbol }, label] = [toneOf(state), `${state}, due ${formatWhen(scheduledAt)}`];
    return markup`<a class="run ${tone}" href="${href(jobParams(site, { id, queue }))}" title="${label}" aria-label="${label}">${symbol}</a>`;
  });
  // The error of a push may name a host.
  const problem = error
    ? markup`<code class="preview">Its job could not be pushed. "kinetis-queue schedules list" says why.</code>`
    : recentRuns[0] && errorPreview(visit, site, recentRuns[0].id, recentRuns[0].error);
  return [links.length === 0 ? 'None yet' : links, problem];
}
