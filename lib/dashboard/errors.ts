// The error of a child becomes a part of its parent's error, although the child may be in a queue that the user may not view.
import type { JobSummary } from '../api/index.js';
import { formatErrorLine } from '../internal/format.js';
import { type Content, markup } from './html.js';
import type { Site } from './site.js';
import type { Visit } from './visit.js';

export const HIDDEN_ERROR = 'The error may come from a child job in a queue that you may not view.';

/** Whether the errors of a job must be hidden. `text` has those that a page would show. */
export async function hidesErrors(visit: Visit, site: Site, id: string, text = ''): Promise<boolean> {
  if (!visit.settings.authorize || !site.connection.hasStateStore) return false;
  const isRestricted = async (): Promise<boolean> => {
    const names = await site.names();
    return (await visit.visible(site, names)).length < names.length;
  };
  // A new error must not be judged by old steps.
  const timeline = await site.cached(['steps', id, text], () => site.queue.job(id).steps());
  const failed = timeline?.steps.filter(({ error }) => error) ?? [];
  if (failed.length === 0) return text.includes('StepFailed') && isRestricted();
  const isHidden = async (child: string): Promise<boolean> => {
    const status = await site.cached(['status', child], () => site.queue.job(child).status());
    if (status === null) return isRestricted();
    return (
      !(await visit.may('view', site, status.queue)) || hidesErrors(visit, site, child, status.error?.name)
    );
  };
  return (await Promise.all(failed.flatMap(({ childId }) => childId ?? []).map(isHidden))).includes(true);
}

/** Never rejects. It hides the error while the steps of the job cannot be read. */
export async function shownError(visit: Visit, site: Site, id: string, text: string): Promise<string> {
  return (await hidesErrors(visit, site, id, text).catch(() => true)) ? HIDDEN_ERROR : text;
}

/** Leaves out the groups whose error is hidden, if the filter would let the user guess that error. */
export async function searchable<Group extends { exampleId: string; error: string }>(
  visit: Visit,
  site: Site,
  groups: readonly Group[],
): Promise<Group[]> {
  if (!visit.params['error'] && !visit.params['text']) return [...groups];
  const shown = await Promise.all(
    groups.map(({ exampleId, error }) => shownError(visit, site, exampleId, error)),
  );
  return groups.filter((_, index) => shown[index] !== HIDDEN_ERROR);
}

export function errorPreview(
  visit: Visit,
  site: Site,
  id: string,
  error: JobSummary['error'] | string,
): Content {
  const text = typeof error === 'string' ? error : error && formatErrorLine(error.name, error.message, 120);
  return text && markup`<code class="preview">${shownError(visit, site, id, text)}</code>`;
}
