import { type BackendFactory, withFeatures, withIdentity } from '../../contract/index.js';
import { bindMembers } from '../../internal/bind-members.js';
import { SqsBackend } from './sqs.backend.js';
import { type SqsOptions, sqsSettings } from './sqs.options.js';
import { importSqs } from './transport.js';

/**
 * Stores jobs in standard queues of Amazon SQS. It needs the `@aws-sdk/client-sqs` package, and you must create the queues
 * yourself. SQS can deliver a job twice, and every delivery counts as an attempt.
 *
 * Throws `QueueConfigurationException` for an invalid option. The returned factory rejects with
 * `QueueUnavailableException` if the SDK is not installed.
 *
 * @publicApi
 */
export function sqs(options: SqsOptions = {}): BackendFactory {
  const settings = sqsSettings(options);
  const factory: BackendFactory = async (context) => {
    await importSqs();
    const backend = bindMembers(new SqsBackend(settings, (message) => context.warn(message)));
    return withFeatures(backend, options);
  };
  return withIdentity(factory, { driver: 'sqs', options, settings });
}
