// How the error of a child reaches its parent. The parent's handler gets it exactly, and viewers still see none of its secrets.
import {
  JobCancelledException,
  StepFailedException,
  UnknownJobException,
  UnserializableResultException,
} from '../../contract/index.js';
import type { Keyring } from '../../encryption/index.js';
import type { Secrets } from '../../jobs/index.js';
import type { HeldDelivery, Verdict } from '../../queue/index.js';
import { claimOf } from '../tracking/index.js';
import type { ChildOutcome } from './child-outcome.js';
import { PURPOSES } from './encrypted-steps.js';
import { failed, storedError, type StoredStep } from './stored-step.js';

/** A child can end with these without having thrown. */
const OWN_ERRORS = [JobCancelledException, UnknownJobException, UnserializableResultException];

/** Adds the exact error to the status of a child that fails. Call it before tracking records the verdict. */
export function keepErrorForParent(delivery: HeldDelivery, verdict: Verdict, keyring: Keyring): void {
  const { job, secrets } = delivery;
  const claim = claimOf(delivery);
  if (verdict.action !== 'fail' || job.body.parent === undefined || claim === undefined) return;
  const errors = [verdict.error, ...originOf(verdict.error)].map((error) => storedError(error, secrets));
  const thrown = errors.reduce((outer, cause) => ({ ...outer, cause }));
  const exactError = {
    thrown: keyring.encrypt(PURPOSES.childError, thrown),
    secrets: keyring.encrypt(PURPOSES.childSecrets, secrets.foundIn(errors)),
    isFatal: verdict.cause === 'fatal' || undefined,
  };
  claim.extra = { ...claim.extra, exactError };
}

/** Returns what a step has thrown, if that has failed the child. The step may be one of a descendant. */
function originOf(error: unknown): Error[] {
  if (!(error instanceof StepFailedException)) return [];
  return [error.cause.cause instanceof Error ? error.cause.cause : error.cause];
}

/** The fields of the parent's step. The child's secrets become its sensitive value, so that the parent hides them too. */
export function failedByChild(
  { name, message, exact }: NonNullable<ChildOutcome['error']>,
  parentSecrets: Secrets,
  keyring: Keyring,
): Partial<StoredStep> {
  const isFatal = exact?.isFatal ?? (name === UnserializableResultException.name || undefined);
  const step = { ...failed({ name, message }, parentSecrets), isFatal };
  if (exact === undefined) {
    const Own = OWN_ERRORS.find((each) => each.name === name);
    return Own ? { ...step, thrown: { ...step.thrown, code: new Own('').code } } : step;
  }
  const thrown = keyring.decrypt(PURPOSES.childError, exact.thrown);
  const secrets = keyring.decrypt(PURPOSES.childSecrets, exact.secrets);
  if (secrets.length === 0) return { ...step, thrown };
  return { ...step, thrown, isSensitive: true, value: { exactResult: secrets } };
}
