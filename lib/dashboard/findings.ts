import type { HealthFinding } from '../api/index.js';
import { link, prose } from './components.js';
import { errorPreview } from './errors.js';
import { type Content, markup } from './html.js';
import type { Site } from './site.js';
import type { Visit } from './visit.js';

export function describeFinding(
  visit: Visit,
  site: Site,
  { topic, message, mend, link: target, example, cause }: HealthFinding,
): Content {
  const sentence = (text: string): Content => [prose(text), !text.endsWith('.') && '.'];
  const params = Object.fromEntries(new URLSearchParams(target?.query));
  // An outbox is on another connection, which this dashboard may not show.
  const home = cause === 'outbox' ? visit.sites.find(({ name }) => name === params['connection']) : site;
  const subject = target && home ? link({ ...params, connection: home.name }, topic) : topic;
  return [
    markup`${visit.sites.length > 1 ? `On ${site.name}, the` : 'The'} ${subject}${cause === 'schedule-timing' && ':'} ${sentence(message)}`,
    example && errorPreview(visit, site, example.id, example.error),
    mend && markup`<div class="quiet">${sentence(mend.charAt(0).toUpperCase() + mend.slice(1))}</div>`,
  ];
}
