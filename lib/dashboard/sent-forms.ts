// A form takes effect once, however often a double click, a reload or a proxy sends it. Each page gives its forms a token, `once`.
import { hash } from 'node:crypto';
import * as v from 'valibot';
import { within } from '../internal/deadline.js';
import { Records } from '../state/index.js';
import type { Action } from './actions.js';
import { Rejection, type Visit } from './visit.js';

const MAX_FORMS = 400;
const KEPT_MS = 3_600_000;
/** The first click of a double click may load the page again, with a new token, before the second click comes. */
const DOUBLE_CLICK_MS = 1_000;

/** These start work each time. A repeat of any other change finds its work done. */
export function addsWork({ permission }: Action): boolean {
  return ['run', 'signal', 'rerun', 'retry'].includes(permission);
}

function digestOf(...parts: unknown[]): string {
  return hash('sha256', JSON.stringify(parts), 'hex').slice(0, 32);
}

/** The forms that this process has received, with what each has started. */
export class SentForms<Started> {
  readonly #forms = new Map<string, { readonly started: Promise<Started>; readonly until: number }>();

  /** Calls `start`, unless the same form has been sent before. A form whose `start` has rejected can be sent again. */
  startOnce(visit: Visit, action: Action, start: () => Promise<Started>): Promise<Started> {
    const { once, back: _, ...content } = visit.params;
    if (once === undefined) return start();
    const keys = new Map([[digestOf(once, content), KEPT_MS]]);
    if (addsWork(action) && !action.asks) keys.set(digestOf(content), DOUBLE_CLICK_MS);
    const now = performance.now();
    const earlier = keys
      .keys()
      .map((key) => this.#forms.get(key))
      .find((form) => form !== undefined && now < form.until);
    if (earlier) return earlier.started;
    const started = start();
    for (const [key, keptMs] of keys) {
      this.#forms.delete(key);
      this.#forms.set(key, { started, until: now + keptMs });
      started.catch(() => this.#forms.delete(key));
    }
    for (const oldest of this.#forms.keys()) if (this.#forms.size > MAX_FORMS) this.#forms.delete(oldest);
    return started;
  }
}

/** Throws if another process has received the form. Only a change that adds work depends on the state store for that. */
export async function claimForm({ site, params, settings }: Visit, action: Action): Promise<void> {
  const { connection } = site;
  if (params['once'] === undefined || !addsWork(action) || !connection.hasStateStore) return;
  const claims = new Records<object>(() => connection.state('The dashboard'), {
    kind: 'dashboard-form',
    schema: v.object({}),
    storage: () => ({ expires: { inMs: KEPT_MS } }),
  });
  const claiming = claims.tryUpdate(digestOf(params), (claim) => (claim === null ? {} : undefined));
  if ((await within(settings.timeoutMs, claiming)).written === undefined)
    throw new Rejection(
      409,
      'This form had already been sent. Go back, and check whether it has taken effect.',
    );
}
