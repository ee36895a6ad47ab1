// A caller that names a job's class must neither see nor change a job of another class, because ids often come from a URL.
// The filter is applied to reads that a call makes anyway, so it costs no request.
import { isNameOf, type JobDefinition } from '../../jobs/index.js';
import type { QueueConnection } from '../../queue/index.js';
import type { StatusView } from './job-record.js';
import { isErased } from './job-status.js';

/** Whether the caller has asked for a job with this stored name. The name of a job that cannot be decoded is null. */
export type ClassFilter = (name: string | null) => boolean;

/** Accepts the jobs of a class and its subclasses, and warns once of each other class. */
export function onlyClass(connection: QueueConnection, definition: JobDefinition): ClassFilter {
  return (name) => {
    if (name !== null && isNameOf(definition, name)) return true;
    connection.warnOnce(mismatchWarning(definition, name));
    return false;
  };
}

/** Returns the view of a missing status if the job was erased, or if the filter rejects it. */
export function filtered(view: StatusView, filter: ClassFilter | undefined): StatusView {
  const isRejected = view.value !== null && (isErased(view.value) || filter?.(view.value.name) === false);
  return isRejected ? { now: view.now, record: null, value: null } : view;
}

function mismatchWarning({ target, name }: JobDefinition, found: string | null): string {
  const asked = `queue.job() or queue.find() was called with the class ${target.name}${target.name === name ? '' : ` ("${name}")`}`;
  if (found === null)
    return `${asked}, but the job cannot be decoded, so it was treated as missing. To reach it, leave out the class.`;
  return (
    `${asked}, but the job is a "${found}", so it was treated as missing. If the class was renamed, add "${found}" to its ` +
    'aliases. To accept a job of any class, as when several classes share a unique key, leave out the class.'
  );
}
