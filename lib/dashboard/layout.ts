import { createHash } from 'node:crypto';
import { ASSETS } from './assets.generated.js';
import { badge, hidden } from './components.js';
import { href, type Html, markup } from './html.js';
import type { Page, Visit } from './visit.js';

const SECTIONS = {
  overview: 'Overview',
  search: 'Jobs',
  failures: 'Failures',
  batches: 'Batches',
  schedules: 'Schedules',
  workers: 'Workers',
};

const SECTION_OF: Readonly<Record<string, keyof typeof SECTIONS>> = {
  batch: 'batches',
  job: 'search',
  queues: 'overview',
  findings: 'overview',
};

const version = createHash('sha256')
  .update([...ASSETS.values()].join())
  .digest('hex')
  .slice(0, 10);
const assetUrl = (asset: string): string => href({ asset, version });

/** `message` says what the change before this page did. */
export function layout(
  { params, isLive, settings }: Visit,
  { title, lead, actions, body }: Page,
  message?: string,
): Html {
  const current = SECTION_OF[String(params['page'])] ?? params['page'] ?? 'overview';
  const links = Object.entries(SECTIONS).map(
    ([page, label]) =>
      markup`<a href="${href({ page })}" aria-current="${String(page === current)}">${label}</a>`,
  );
  return markup`<!doctype html>
<html lang="en">
<head>
  <meta charset="utf-8">
  <meta name="viewport" content="width=device-width, initial-scale=1">
  <title>${title} · Kinetis Queue</title>
  <link rel="icon" href="${assetUrl('icon.svg')}">
  <link rel="stylesheet" href="${assetUrl('style.css')}">
  <script type="module" blocking="render" src="${assetUrl('live.js')}"></script>
</head>
<body>
  <header class="top">
    <a class="skip" href="#main">Skip to the content</a>
    <a class="brand" href="${href({ page: 'overview' })}"><img src="${assetUrl('icon.svg')}" alt="" width="24" height="24">Kinetis Queue</a>
    <nav aria-label="Sections">${links}</nav>
    <form role="search">${hidden({ page: 'search' })}<input type="search" name="text" aria-label="Find a job" placeholder="Find a job by id, key or text" required></form>
    <span class="status">${settings.readOnly && badge('read-only')}<button id="zone" title="Show times in your time zone" aria-pressed="false" hidden>Local time</button><button id="live" title="Pause or resume the updates" hidden>Live</button></span>
  </header>
  <main id="main" data-live="${String(isLive)}" data-query="${href(params)}">
    <div class="heading" data-key="heading"><div><h1>${title}</h1><p>${lead}</p></div><div class="actions">${actions}</div></div>
    ${body}
  </main>
  ${message && markup`<p class="flash" role="status">${badge('ok', 'done')} ${message}</p>`}
</body>
</html>`;
}
