import { MissingEncryptionKeyException, nowOn, settingOf } from '../../contract/index.js';
import {
  type DecryptionError,
  hasPlainSecrets,
  MISSING_KEY_DELAY_SECONDS,
  whyLocked,
} from '../../encryption/index.js';
import {
  type Feature,
  type HeldDelivery,
  LACKS_KEY,
  type QueueConnection,
  type Verdict,
} from '../../queue/index.js';
import { canResend, sendCopy } from '../delivery/resend.js';
import { fail, requeue } from '../delivery/verdict.js';
import type { WorkerContext } from '../options.js';

/** A missing key may come with the next deploy, so the job is postponed like one of an unknown class. Changed data never heals. */
export async function verdictOnLock(delivery: HeldDelivery, error: DecryptionError): Promise<Verdict> {
  if (!(error instanceof MissingEncryptionKeyException)) return fail(error, 'fatal');
  LACKS_KEY.set(delivery, true);
  return delivery.verdictOn(error);
}

/** Keeps a job whose arguments cannot be decrypted from its middleware and its handler, and reports a producer without a key. */
export function encryptedJobs(connection: QueueConnection, { options }: WorkerContext): Feature {
  const { keyring, backend } = connection;

  /** On SQS, each postponement spends an attempt, and a worker with the key would take four of them for crashes. A new message is free. */
  const hold = async (delivery: HeldDelivery, error: DecryptionError): Promise<Verdict> => {
    const { job } = delivery;
    const waitedMs = nowOn(backend) - (job.body.readyAt ?? job.pushedAt.getTime());
    const mayResend =
      error instanceof MissingEncryptionKeyException &&
      waitedMs < options.schemaGraceSeconds * 1_000 &&
      canResend(delivery, backend.capabilities, MISSING_KEY_DELAY_SECONDS);
    if (!mayResend || !(await sendCopy(backend, job, MISSING_KEY_DELAY_SECONDS)))
      return verdictOnLock(delivery, error);
    connection.warnOnce(`A job ${job.class} was requeued. ${error.message}`);
    return requeue(error, { delaySeconds: MISSING_KEY_DELAY_SECONDS, isResent: true, isRoutine: true });
  };

  return {
    beforeRun(delivery) {
      const { job, definition } = delivery;
      const error = whyLocked(keyring, job.args);
      if (error !== null) return hold(delivery, error);
      if (keyring.encrypts && definition !== null && hasPlainSecrets(definition, job.body.args)) {
        connection.warnOnce(
          `A job ${job.class} was stored with unencrypted sensitive arguments. That is expected if it was pushed before ` +
            `encryption was turned on. Otherwise set ${settingOf(backend, 'encryption')} in its producer too, or call upsert() ` +
            'again for its schedule.',
        );
      }
      return undefined;
    },
  };
}
