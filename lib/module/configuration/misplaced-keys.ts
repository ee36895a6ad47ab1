// What a state store or an outbox holds for another connection is encrypted with the keys of that one. A key that only the
// store's connection has would therefore leave those secrets readable in the very database that was given the key.
import { FROM_ENVIRONMENT, QueueConfigurationException } from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { CONNECTION_OPTIONS } from './connection-options.js';
import { type Environment, variableOf, Variables } from './variables.js';

/** Throws if a connection without keys keeps its data on one that encrypts, unless its variable turns encryption off. */
export function assertNoMisplacedKeys(
  connections: readonly QueueConnection[],
  environment: Environment,
): void {
  const encrypting = connections.filter(({ keyring }) => keyring.encrypts).map(({ name }) => name);
  for (const { name, backend, keyring, settings, stateStoreName } of connections) {
    if (keyring.hasKeys || !backend.capabilities.delivers) continue;
    const holder = encrypting.find((each) => each === stateStoreName || each === settings.outbox);
    const variable = variableOf(CONNECTION_OPTIONS.encryptionKeys, name);
    if (holder === undefined || new Variables(environment).textOf(variable)?.toLowerCase() === 'false')
      continue;
    const role = holder === stateStoreName ? 'state store' : 'outbox';
    const fix = FROM_ENVIRONMENT.has(backend)
      ? `Set ${variable}`
      : `Give "${name}" the option \`encryption\``;
    throw new QueueConfigurationException(
      `The connection "${name}" has no encryption key, so its ${role} "${holder}" would get its secrets unencrypted. The key ` +
        `of "${holder}" applies only to that connection's own jobs. ${fix}. To leave its jobs unencrypted, set ${variable}=false.`,
    );
  }
}
