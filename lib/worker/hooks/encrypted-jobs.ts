import { MissingEncryptionKeyException, settingOf } from '../../contract/index.js';
import { type DecryptionError, hasPlainSecrets, whyLocked } from '../../encryption/index.js';
import {
  canReplace,
  type Feature,
  type HeldDelivery,
  noteMissingKey,
  type QueueConnection,
  sendCopy,
  type Verdict,
} from '../../queue/index.js';
import { fail } from '../delivery/verdict.js';

/** A missing key may come with the next deploy, so the job is postponed like one of an unknown class. Changed data never heals. */
export async function verdictOnLock(delivery: HeldDelivery, error: DecryptionError): Promise<Verdict> {
  if (!(error instanceof MissingEncryptionKeyException)) return fail(error, 'fatal');
  noteMissingKey(delivery);
  return delivery.verdictOn(error);
}

/** Keeps a job whose arguments cannot be decrypted from its middleware and its handler, and reports a producer without a key. */
export function encryptedJobs(connection: QueueConnection): Feature {
  const { keyring, backend } = connection;

  /** On SQS each delivery counts as an attempt, and a message expires. A copy has neither this delivery nor that age. */
  const replaceMessage: Feature['afterRun'] = (delivery, verdict) => {
    // A redelivery repeats the verdict of a delivery that could not be settled, whose copy exists already.
    if (!('needsCopy' in verdict) || verdict.isResent) return undefined;
    if (!canReplace(delivery, backend.capabilities, verdict.delaySeconds)) return undefined;
    return sendCopy(backend, delivery.job, verdict.delaySeconds).then((isStored) =>
      isStored ? { ...verdict, isResent: true } : undefined,
    );
  };

  return {
    beforeRun(delivery) {
      const { job, definition } = delivery;
      const error = whyLocked(keyring, job.args);
      if (error !== null) return verdictOnLock(delivery, error);
      if (keyring.encrypts && definition !== null && hasPlainSecrets(definition, job.body.args)) {
        connection.warnOnce(
          `A job ${job.class} was stored with unencrypted sensitive arguments. That is expected if it was pushed before ` +
            `encryption was turned on. Otherwise set ${settingOf(backend, 'encryption')} in its producer too, or call upsert() ` +
            'again for its schedule.',
        );
      }
      return undefined;
    },
    ...(!backend.capabilities.freeDeferral && { afterRun: replaceMessage }),
  };
}
