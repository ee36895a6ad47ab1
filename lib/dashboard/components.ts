import { heldPlaceOf } from '../features/batches/index.js';
import { formatCount, formatWhen, UNKNOWN } from '../internal/format.js';
import { truncateText } from '../queue/truncate.js';
import {
  type Content,
  entriesOf,
  href,
  type Html,
  markup,
  type Params,
  type ResolvedContent,
} from './html.js';
import type { Site } from './site.js';
import type { Visit } from './visit.js';

export const FINAL = 'This cannot be undone.';

/** Each state has a symbol and its name, so that colour is never the only sign. */
const TONES = [
  ['good', '✓', ['succeeded', 'ok']],
  ['bad', '✕', ['failed', 'problem', 'silent', 'stalled', 'unavailable']],
  ['busy', '▸', ['running']],
  ['warn', '▲', ['warning', 'paused', 'stopping', 'blocked', 'held']],
  ['idle', '–', ['cancelled']],
] as const;

export function toneOf(state: string): { readonly tone: string; readonly symbol: string } {
  const [tone = 'idle', symbol = '○'] =
    TONES.find(([, , states]) => states.some((each) => each === state)) ?? [];
  return { tone, symbol };
}

export function badge(state: string, label = state): Html {
  const { tone, symbol } = toneOf(state);
  return markup`<span class="badge ${tone}"><span aria-hidden="true">${symbol}</span> ${label}</span>`;
}

export function link(params: Params, text: Content): Html {
  return markup`<a href="${href(params)}">${text}</a>`;
}

export function queueLink(site: Site, queue: string, text: Content = queue, more: Params = {}): Html {
  return link({ page: 'queue', connection: site.name, queue, ...more }, text);
}

export function jobParams(
  site: Site,
  { id, queue }: { readonly id: string; readonly queue: string | null },
): Params {
  return { page: 'job', connection: site.name, queue: queue ?? undefined, id };
}

export function jobLink(
  site: Site,
  job: { readonly id: string; readonly queue: string | null; readonly name: string | null },
  ownId?: string | null,
): Html {
  const id = ownId && ownId !== job.id ? truncateText(ownId, 60) : `…${shortIdOf(job.id)}`;
  return markup`${link(jobParams(site, job), nameOf(job))} <code class="quiet">${id}</code>`;
}

export function nameOf({ name }: { readonly name: string | null }): string {
  return truncateText(name ?? '(malformed)', 120);
}

export function time(at: Date | null | undefined): Content {
  if (!at || Number.isNaN(at.getTime())) return UNKNOWN;
  return markup`<time datetime="${at.toISOString()}" title="${at.toISOString()}">${formatWhen(at)}</time>`;
}

/** For a time that a reader may look up in a log. */
export function absoluteTime(at: Date | null | undefined): Content {
  if (!at || Number.isNaN(at.getTime())) return UNKNOWN;
  const [day, clock] = at.toISOString().split(/[T.]/);
  return markup`<time class="absolute" datetime="${at.toISOString()}" title="${at.toISOString()}"><span>${day}</span> <span>${clock} UTC</span></time>`;
}

/** Shows the parts of a message that are in backticks, and its commands, as code. */
export function prose(message: string): Content {
  return message
    .replaceAll(
      /(?<!`)(npx kinetis-queue|node dist\/worker)[a-z ]*(?<! )( --[a-z-]+(=('[^']*'|\S*\w))?)*/g,
      '`$&`',
    )
    .split('`')
    .map((part, index) => (index % 2 === 1 ? markup`<code>${part}</code>` : withWholeNames(part)));
}

/** A browser would break a quoted name at its hyphens. */
function withWholeNames(text: string): Content {
  return text
    .split(/("[^\s"]+-[^\s"]+"[.,]?)/)
    .map((part, index) => (index % 2 === 1 ? markup`<span class="name">${part}</span>` : part));
}

export function empty(message: string): Html {
  return markup`<p class="empty">${prose(message)}</p>`;
}

export function notes(messages: readonly string[]): Content {
  return messages.map((message) => markup`<p class="note">${prose(message)}</p>`);
}

export function pre(text: Content): Html {
  return markup`<pre tabindex="0">${text}</pre>`;
}

/** The key lets a live update find the card again when others come or go. */
export function card(title: string, body: Content, aside?: Content): Html {
  return markup`<section class="card" data-key="${title}"><header><h2>${title}</h2>${aside}</header>${body}</section>`;
}

/** Shows an error in place of one part of a page, so that the other parts still show. */
export function attempt(visit: Visit, load: () => Promise<ResolvedContent>): Promise<Html> {
  const explain = (error: unknown): Html => {
    const { status, message, field } = visit.rejectionOf(error);
    if (field !== undefined) return empty('Correct the filter to see the jobs.');
    return status < 500 ? empty(message) : markup`<p class="empty">${badge('unavailable')} ${message}</p>`;
  };
  return load().then((content) => markup`${content}`, explain);
}

/** One card for each connection. */
export function siteCards(
  visit: Visit,
  title: string,
  load: (site: Site) => Promise<ResolvedContent>,
): Content {
  return visit.selectedSites.map((site) =>
    card(
      visit.sites.length > 1 ? `${title} of ${site.name}` : title,
      attempt(visit, () => load(site)),
      markup`<span class="quiet">${site.connection.driver}</span>`,
    ),
  );
}

/** On a phone each row becomes a block, in which the first cell and the `wide` ones take a whole line. */
export type Column<Row> = readonly [
  title: string,
  cell: (row: Row) => Content,
  style?: 'number' | 'wide' | 'controls',
];

export function table<Row>(
  rows: readonly Row[],
  keyOf: (row: Row) => string,
  columns: readonly Column<Row>[],
): Html {
  const head = columns.map(
    ([title, , style]) => markup`<th scope="col" class="${style}"><span>${title}</span></th>`,
  );
  const cells = (row: Row): Content =>
    columns.map(
      ([title, cell, style]) => markup`<td class="${style}" data-label="${title}">${cell(row)}</td>`,
    );
  const body = rows.map((row) => markup`<tr data-key="${keyOf(row)}">${cells(row)}</tr>`);
  return markup`<div class="table"><table><thead><tr>${head}</tr></thead><tbody>${body}</tbody></table></div>`;
}

/** Leaves out the entries that have no value. */
export function facts(entries: Readonly<Record<string, Content>>, style: 'facts' | 'tiles' = 'facts'): Html {
  const items = Object.entries(entries).map(
    ([name, value]) => value && markup`<div><dt>${name}</dt><dd>${value}</dd></div>`,
  );
  return markup`<dl class="${style}" data-key="${style}">${items}</dl>`;
}

/** Links that set one parameter of the current page. */
export function tabs(
  visit: Visit,
  name: string,
  values: readonly string[],
  current: string,
  asideOf?: (value: string) => Content,
): Html {
  const links = values.map((value) => {
    const url = href({
      ...visit.params,
      cursor: undefined,
      ...(name === 'state' && { signature: undefined, order: undefined }),
      [name]: value,
    });
    return markup`<a href="${url}" aria-current="${String(value === current)}" data-keeps-scroll>${value}${asideOf?.(value)}</a>`;
  });
  return markup`<nav class="tabs" aria-label="${name}">${links}</nav>`;
}

export function nextPage(
  visit: Visit,
  site: Site,
  cursor: string | null,
  label = 'Next page',
  more: Params = {},
): Content {
  return (
    cursor !== null &&
    markup`<p class="note">${link({ ...visit.params, connection: site.name, ...more, cursor }, `${label} →`)}</p>`
  );
}

/** Cuts the current page out of a list that has been read whole. `target` is the page that the links lead to. */
export function slicePage<Item>(
  { params }: Visit,
  all: readonly Item[],
  size: number,
  noun: string,
  target: Params,
): { readonly items: Item[]; readonly links: Content } {
  const last = Math.ceil(all.length / size);
  // The list may have shrunk since the link was made.
  const number = Math.max(1, Math.min(Math.trunc(Number(params['part'])) || 1, last));
  const start = (number - 1) * size;
  const items = all.slice(start, start + size);
  const linkTo = (other: number, label: string): Content =>
    other >= 1 && other <= last && link({ ...target, part: String(other) }, label);
  const range = `${formatCount(start + 1)} to ${formatCount(start + items.length)} of ${formatCount(all.length)} ${noun}`;
  const links =
    last > 1 &&
    markup`<p class="note actions" data-key="pages"><span>${range}</span>${linkTo(number - 1, '← Previous page')}${linkTo(number + 1, 'Next page →')}</p>`;
  return { items, links };
}

export function hidden(params: Params): Content {
  return entriesOf(params).map(
    ([name, value]) => markup`<input type="hidden" name="${name}" value="${value}">`,
  );
}

export function progress(label: string, done: number, total: number): Html {
  return markup`<span class="progress"><progress aria-label="${label}" value="${done}" max="${total || 1}"></progress>
    ${formatCount(done)} of ${formatCount(total)}</span>`;
}

/** The ids of different flows and their jobs end alike, so they need more digits. */
export function shortIdOf(id: string): string {
  return id.slice(heldPlaceOf(id) ? -14 : -6);
}
