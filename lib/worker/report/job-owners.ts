// Which jobs have started the code that is running. An unhandled rejection often comes after its job has ended, and its
// message may quote that job's secrets.
import { currentOwners } from '../../internal/clean-context.js';
import { recordMakers } from '../../internal/promise-maker.js';
import { type JobDefinition, type JobOwner, mayHaveSecrets, Secrets } from '../../jobs/index.js';
import type { HeldDelivery } from '../../queue/index.js';
import { errorFields } from './log.js';

/** A timer or socket keeps the job alive that has opened it. So owners outlast their jobs only if something reports rejections. */
let keepsOwners = false;

export function keepJobOwners(): void {
  keepsOwners = true;
}

/** Recording slows down every promise, so it begins with the first job that can have a secret. */
let makersOf: ((promise: object) => readonly object[] | undefined) | undefined;

/** Searching for the usual names of secrets is slow, so only the first job of each class is searched. */
const searchedClasses = new WeakSet<JobDefinition>();

/** A step or the result of a flow can add secrets while a job runs. */
function canHaveSecrets({ job, definition, secrets }: HeldDelivery): boolean {
  if (definition === null) return false;
  if (definition.steps !== undefined || job.body.batch?.name !== undefined) return true;
  if (mayHaveSecrets(definition.args, job.args) && !secrets.isEmpty) return true;
  if (searchedClasses.has(definition)) return false;
  searchedClasses.add(definition);
  return secrets.hasUsualNames;
}

/** Returns the owners of the code of one job, or of a chunk. Pass them to `endOwners()` when that code has ended. */
export function ownersOf(deliveries: readonly HeldDelivery[]): JobOwner[] {
  if (keepsOwners && makersOf === undefined && deliveries.some(canHaveSecrets))
    makersOf = recordMakers(currentOwners);
  return deliveries.map(({ job, secrets }) => ({ job, secrets, hasEnded: false }));
}

export function endOwners(owners: JobOwner[]): void {
  for (const owner of owners) owner.hasEnded = true;
  if (!keepsOwners) owners.length = 0;
}

/** Call in a listener of `unhandledRejection`. Shared code may have quoted a job that is `running`, so those count for the redaction. */
export function rejectionFields(
  error: unknown,
  promise: object,
  running: readonly JobOwner[],
): Record<string, unknown> {
  const makers = (makersOf?.(promise) ?? []) as readonly JobOwner[];
  const rejecters = currentOwners() as readonly JobOwner[];
  const redact = Secrets.forDisplayOfAll([...makers, ...rejecters, ...running].map(({ secrets }) => secrets));
  const own = makers.length > 0 ? makers : rejecters;
  const job = own[0]?.job;
  const id = own.length === 1 ? job?.id : undefined;
  return { ...(job && { job: job.class, id, queue: job.queue }), ...errorFields(error, redact) };
}
