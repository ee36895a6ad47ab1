import { MissingEncryptionKeyException, settingOf } from '../../contract/index.js';
import { type DecryptionError, hasPlainSecrets, whyLocked } from '../../encryption/index.js';
import type { Awaitable } from '../../state/index.js';
import type { Feature, HeldDelivery, QueueConnection, Verdict } from '../../queue/index.js';
import { fail } from '../delivery/verdict.js';

/** A missing key may come with the next deploy, so the job is postponed like one of an unknown class. Changed data never heals. */
export function verdictOnLock(delivery: HeldDelivery, error: DecryptionError): Awaitable<Verdict> {
  return error instanceof MissingEncryptionKeyException ? delivery.verdictOn(error) : fail(error, 'fatal');
}

/** Keeps a job whose arguments cannot be decrypted from its middleware and its handler, and reports a producer without a key. */
export function encryptedJobs(connection: QueueConnection): Feature {
  const { keyring, backend } = connection;
  return {
    beforeRun(delivery) {
      const { job, definition } = delivery;
      const error = whyLocked(keyring, job.args);
      if (error !== null) return verdictOnLock(delivery, error);
      if (keyring.isOn && definition !== null && hasPlainSecrets(definition, job.body.args)) {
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
