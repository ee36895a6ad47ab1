import type { BulkOptions, JobFilter } from '../api/index.js';
import {
  InvalidQueueArgumentException,
  QueueConfigurationException,
  QueueNotAdministrableException,
  QueueNotClearableException,
} from '../contract/index.js';
import { randomText } from '../internal/random.js';
import { boundIn, TIME_FORMS } from '../internal/typed-times.js';
import { DEFAULT_CONNECTION, errorText, safeError, withoutUndefined } from '../queue/index.js';
import type { Content, Params } from './html.js';
import type { DashboardAction, DashboardSettings } from './options.js';
import type { Site } from './site.js';
import { trimmed } from './trim.js';

export interface DashboardLogger {
  log(message: string): void;
  warn(message: string): void;
}

export interface Page {
  readonly title: string;
  /** It is shown under the title. */
  readonly lead?: Content;
  readonly actions?: Content;
  readonly body: Content;
}

/** A change whose target has been looked up. */
export interface Change {
  /** The queues that it really affects, whatever the URL says. Null stands for the whole connection. */
  readonly queues: readonly (string | null)[];
  /** Returns the question of an action that `asks`, with the number of jobs. `remember` adds fields to its form. */
  question?(remember: (params: Params) => void): Promise<string>;
  /** It is shown under the question. */
  readonly caveat?: string | null;
  /** Counts the jobs that are left, for a change that cannot report its own progress. */
  remaining?(): Promise<number>;
  /** Returns a sentence about what happened. */
  run(options: BulkOptions): Promise<string>;
  /** Returns the page that follows a successful `run()`. Defaults to the page of the button. */
  next?(): Params;
}

/** A request that cannot be served. Its message is shown. `field` names the field of a form that the user must correct. */
export class Rejection extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly field?: string,
  ) {
    super(message);
  }
}

/** A form with fields whose change was rejected. Its page is shown again, with what the user has typed. */
export interface RejectedForm {
  readonly values: Params;
  readonly problem: Rejection;
  /** The page may no longer have the form, as when its job has finished. */
  isShown: boolean;
}

/** The messages of other errors may name hosts or users. */
const EXPLAINED = [
  InvalidQueueArgumentException,
  QueueConfigurationException,
  QueueNotAdministrableException,
  QueueNotClearableException,
];

/** An error of the API begins with its method, which the user of a page has not called. */
function withoutCall(message: string): string {
  return message.replace(/^[\w.]+\(\): (.)/, (_, first: string) => first.toUpperCase());
}

/** One request, and what its user may see and do. */
export class Visit {
  /** Whether the page refreshes itself. */
  isLive = true;
  rejectedForm: RejectedForm | undefined;
  /** The token of the forms on this page. See `sent-forms.ts`. */
  readonly once = randomText(12, 'base64url');
  /** An age in the filter counts back from here, so all parts of a page have the same range. */
  readonly #now = Date.now();
  readonly #decisions = new Map<string, Promise<boolean>>();

  constructor(
    readonly params: Params,
    readonly sites: readonly Site[],
    readonly settings: DashboardSettings,
    readonly request: unknown,
    readonly warn: (message: string) => void,
  ) {}

  get site(): Site {
    const site = this.sites.find(({ name }) => name === (this.params['connection'] ?? DEFAULT_CONNECTION));
    if (site === undefined) throw new Rejection(404, 'There is no such connection.');
    return site;
  }

  /** The connection that the URL names, or else all. */
  get selectedSites(): readonly Site[] {
    return this.params['connection'] === undefined ? this.sites : [this.site];
  }

  /** The parameters that `filter` reads. */
  get filterParams(): Params {
    const { name, group, worker, version, error, signature, text, metadata, since, until } = this.params;
    return { name, group, worker, version, error, signature, text, metadata, since, until };
  }

  get filter(): JobFilter {
    const { metadata, version, since: _, until: __, ...terms } = this.filterParams;
    const [, key, value = ''] = /^([^=]+)=(.*)$/s.exec(metadata ?? '') ?? [];
    if (metadata !== undefined && key === undefined)
      throw new Rejection(400, '"Metadata" must be a key and a value, such as tenant=acme.', 'metadata');
    return withoutUndefined({
      ...terms,
      ...this.#range,
      appVersion: version,
      ...(key !== undefined && { metadata: { [trimmed(key)]: trimmed(value) } }),
      showArgs: this.settings.showArgs,
    });
  }

  /** Why `filter` throws, if it does. */
  get filterProblem(): Rejection | null {
    try {
      void this.filter;
      return null;
    } catch (error) {
      return this.rejectionOf(error);
    }
  }

  get #range(): Pick<JobFilter, 'since' | 'until'> {
    const [since, until] = (['since', 'until'] as const).map((end) => {
      const text = this.params[end]?.replaceAll(/\s/g, ' ');
      const time = text ? boundIn(text, end, this.#now) : undefined;
      if (time === null)
        throw new Rejection(400, `"${end === 'since' ? 'Since' : 'Until'}" must be ${TIME_FORMS}.`, end);
      return time;
    });
    if (since && until && since > until)
      throw new Rejection(400, '"Since" must not be later than "Until".', 'since');
    return { since, until };
  }

  /** A page that does not update itself would keep an outdated value, so it waits for the new one. */
  read<Value>(site: Site, key: unknown, load: () => Promise<Value>): Promise<Value> {
    return site.cached(key, load, { allowsStale: this.isLive });
  }

  required(name: string): string {
    const value = this.params[name];
    if (value === undefined) throw new Rejection(400, `The field "${name}" is required.`);
    return value;
  }

  /** Never rejects. An `authorize` that throws denies. */
  may(action: DashboardAction, site: Site, queue: string | null): Promise<boolean> {
    const { readOnly, authorize } = this.settings;
    const decide = async (): Promise<boolean> =>
      (action === 'view' || (!readOnly && (await this.may('view', site, queue)))) &&
      (authorize === undefined || (await authorize(this.request, action, queue, site.name)) === true);
    const deny = (error: unknown): false => {
      this.warn(`authorize() threw, so the action was denied. ${errorText(error).message}`);
      return false;
    };
    const key = JSON.stringify([action, site.name, queue]);
    return this.#decisions.getOrInsertComputed(key, () => decide().catch(deny));
  }

  async assertMay(action: DashboardAction, site: Site, queue: string | null): Promise<void> {
    if (!(await this.may(action, site, queue)))
      throw new Rejection(403, `You are not allowed to ${action === 'view' ? 'see' : 'do'} this.`);
  }

  async visible<Item extends string | { readonly queue: string | null }>(
    site: Site,
    items: readonly Item[],
  ): Promise<Item[]> {
    const allowed = await Promise.all(
      items.map((item) => this.may('view', site, typeof item === 'string' ? item : item.queue)),
    );
    return items.filter((_, index) => allowed[index]);
  }

  /** Returns what a page may say about an error, and logs the rest. */
  rejectionOf(error: unknown): Rejection {
    if (error instanceof Rejection) return error;
    const { message } = errorText(error);
    if (EXPLAINED.some((type) => error instanceof type)) return new Rejection(400, withoutCall(message));
    this.warn(message);
    return new Rejection(503, safeError(error).message);
  }
}
