import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Queue } from '../api/index.js';
import { ASSETS } from './assets.generated.js';
import { backOf, Changes, confirmPage } from './changes.js';
import { card, empty, link } from './components.js';
import { href, type Params, paramsOf, render } from './html.js';
import { layout } from './layout.js';
import { Login } from './login.js';
import type { DashboardSettings } from './options.js';
import { batchesPage, batchPage } from './pages/batches.js';
import { failuresPage } from './pages/failures.js';
import { jobPage } from './pages/job.js';
import { findingsPage, overviewPage } from './pages/overview.js';
import { queuePage } from './pages/queue.js';
import { queuesPage } from './pages/queues.js';
import { schedulesPage } from './pages/schedules.js';
import { searchPage } from './pages/search.js';
import { owingPage } from './pages/steps.js';
import { workersPage } from './pages/workers.js';
import { Site } from './site.js';
import { type DashboardLogger, type Page, Rejection, Visit } from './visit.js';

const MAX_FORM_LENGTH = 65_536;
const WARNING_INTERVAL_MS = 10_000;

const PAGES_WITH_FIELDS = new Set<string | undefined>(['job', 'queue']);

const HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; " +
    "base-uri 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'same-origin',
  'cache-control': 'no-store',
};

const ASSET_TYPES: Readonly<Record<string, string>> = {
  css: 'text/css',
  js: 'text/javascript',
  svg: 'image/svg+xml',
};

export interface DashboardResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

/** Serves the dashboard, whatever the framework. It ignores the path of a request. */
export class Dashboard {
  readonly #sites: Site[] = [];
  readonly #changes: Changes;
  readonly #login: Login | undefined;
  readonly #pages = new Map<string, (visit: Visit) => Page | Promise<Page>>([
    ['overview', overviewPage],
    ['findings', findingsPage],
    ['queues', queuesPage],
    ['queue', queuePage],
    ['search', searchPage],
    ['failures', failuresPage],
    ['job', jobPage],
    ['owing', owingPage],
    ['batches', batchesPage],
    ['batch', batchPage],
    ['schedules', schedulesPage],
    ['workers', workersPage],
    ['confirm', confirmPage],
    ['progress', (visit) => this.#changes.progressPage(visit)],
  ]);
  #warnedAt = -Infinity;

  constructor(
    queues: readonly Queue[],
    readonly settings: DashboardSettings,
    private readonly logger: DashboardLogger,
  ) {
    for (const queue of queues) this.add(queue);
    this.#changes = new Changes(logger);
    if (settings.password !== undefined) this.#login = new Login(settings.password, logger);
  }

  add(queue: Queue, name = queue.name): void {
    if (queue.connection.backend.capabilities.delivers && this.settings.connections?.includes(name) !== false)
      this.#sites.push(new Site(queue, this.settings.timeoutMs, name));
  }

  /** `request` is passed to `authorize`, and `body` is the form if a framework has read it. Never rejects. */
  async handle(
    message: IncomingMessage,
    request: unknown = message,
    body?: unknown,
  ): Promise<DashboardResponse> {
    // Express and Fastify set `ip`, from a proxy's header if the application trusts its proxy.
    const login = await this.#login?.check(message, Object(request).ip ?? message.socket.remoteAddress);
    if (login && login.status !== 200) return respond(login.status, 'text/plain', login.text, login.headers);
    const response = await this.#serve(message, request, body);
    return { ...response, headers: { ...response.headers, ...login?.headers } };
  }

  async #serve(message: IncomingMessage, request: unknown, body: unknown): Promise<DashboardResponse> {
    const { headers, method, url = '' } = message;
    const { done, asset = '', ...params } = paramsOf(new URLSearchParams(/\?.*/s.exec(url)?.[0]));
    const content = ASSETS.get(asset);
    if (content !== undefined)
      return respond(200, ASSET_TYPES[asset.split('.')[1] ?? ''] ?? 'text/plain', content, {
        'cache-control': 'private, max-age=86400',
      });
    const visit = this.#visitOf(params, request);
    try {
      if (method === 'POST') {
        if (!isSameOrigin(headers))
          throw new Rejection(
            403,
            'A change must come from a page of this dashboard. If it did, let your proxy pass on the Host header.',
          );
        const form = { ...(await formOf(message, body)), ...params };
        return await this.#change(this.#visitOf(form, request), message.socket.remoteAddress);
      }
      const page = await this.#pageOf(visit);
      return respond(
        200,
        'text/html',
        await render(layout(visit, page, this.#changes.takeConfirmation(done))),
      );
    } catch (error) {
      const { status, message: text } = visit.rejectionOf(error);
      visit.isLive &&= method !== 'POST' && params['page'] !== 'confirm' && status >= 500;
      const title = status >= 500 ? 'Unavailable' : status === 404 ? 'Not found' : 'Not possible';
      const page = {
        title,
        actions: link(backOf(visit), 'Go back'),
        body: card('What happened', empty(text)),
      };
      return respond(status, 'text/html', await render(layout(visit, page)));
    }
  }

  #visitOf(params: Params, request: unknown): Visit {
    return new Visit(params, this.#sites, this.settings, request, this.#warn);
  }

  async #pageOf(visit: Visit): Promise<Page> {
    const page = this.#pages.get(visit.params['page'] ?? 'overview');
    if (page === undefined) throw new Rejection(404, 'There is no such page.');
    return page(visit);
  }

  async #change(visit: Visit, address: string | undefined): Promise<DashboardResponse> {
    try {
      return respond(303, 'text/plain', '', { location: href(await this.#changes.start(visit, address)) });
    } catch (error) {
      const problem = visit.rejectionOf(error);
      const html = await this.#withRejectedForm(visit, problem).catch(() => null);
      if (html === null) throw problem;
      return respond(problem.status, 'text/html', html);
    }
  }

  /** Renders the page that a change came from, with its form as the user has left it. Returns null if it has no such form. */
  async #withRejectedForm(change: Visit, problem: Rejection): Promise<string | null> {
    const visit = this.#visitOf(backOf(change), change.request);
    if (!PAGES_WITH_FIELDS.has(visit.params['page'])) return null;
    const form = (visit.rejectedForm = { values: change.params, problem, isShown: false });
    const page = await this.#pageOf(visit);
    // An update would empty the form.
    visit.isLive = false;
    const html = await render(layout(visit, page));
    return form.isShown ? html : null;
  }

  /** Stops the long changes, before their connections close. */
  onModuleDestroy(): Promise<void> {
    this.#login?.close();
    return this.#changes.close();
  }

  /** During an outage, every refresh of every page has errors. */
  readonly #warn = (message: string): void => {
    if (performance.now() - this.#warnedAt < WARNING_INTERVAL_MS) return;
    this.#warnedAt = performance.now();
    this.logger.warn(message);
  };
}

function respond(
  status: number,
  type: string,
  body: string,
  headers: DashboardResponse['headers'] = {},
): DashboardResponse {
  return { status, headers: { ...HEADERS, 'content-type': `${type}; charset=utf-8`, ...headers }, body };
}

async function formOf(message: IncomingMessage, body: unknown): Promise<Params> {
  if (typeof body === 'string' || Buffer.isBuffer(body)) return paramsOf(new URLSearchParams(String(body)));
  const parsed = Object.entries(body ?? {});
  if (parsed.length > 0 || !message.readable) return paramsOf(parsed);
  let text = '';
  for await (const chunk of message) if (text.length <= MAX_FORM_LENGTH) text += String(chunk);
  if (text.length > MAX_FORM_LENGTH) throw new Rejection(413, 'The form is too large.');
  return paramsOf(new URLSearchParams(text));
}

/** Browsers send `Sec-Fetch-Site` only over HTTPS and to localhost. Elsewhere, a proxy must pass `Host` on unchanged. */
function isSameOrigin({ 'sec-fetch-site': site, origin = '', host }: IncomingHttpHeaders): boolean {
  return site === undefined ? URL.canParse(origin) && new URL(origin).host === host : site === 'same-origin';
}
