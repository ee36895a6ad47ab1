// A mistake in any other variable may be ignored with a warning. One in this variable would leave secrets unencrypted.
import { type FeatureOptions, QueueConfigurationException } from '../../contract/index.js';
import { nearMiss } from '../../internal/near-miss.js';
import { CONNECTION_OPTIONS } from './connection-options.js';
import { readOption } from './option.js';
import { type Environment, intendedName, rawText, variableOf, type Variables } from './variables.js';

const OPTION = CONNECTION_OPTIONS.encryptionKeys;

/**
 * A named connection inherits the keys of the default one. An empty variable is an error, because a missing secret often expands to
 * nothing. The CLI stores no sensitive argument, so it accepts a similar variable, which the application may read in its code.
 */
export function readEncryption(
  { environment, connection }: Variables,
  isCli: boolean,
): Pick<FeatureOptions, 'encryption'> {
  const names = [variableOf(OPTION, connection), variableOf(OPTION)];
  const name = names.find((each) => rawText(environment, each) !== undefined);
  if (name === undefined) {
    if (!isCli) rejectMisspellings(environment, names);
    return {};
  }
  const keys = readOption(OPTION, name, rawText(environment, name) ?? '');
  return keys === false ? {} : { encryption: { keys } };
}

function rejectMisspellings(environment: Environment, names: readonly string[]): void {
  for (const found of Object.keys(environment).map(intendedName)) {
    // QUEUE_A_ENCRYPTION_KEYS is close to QUEUE_ENCRYPTION_KEYS, but belongs to another connection.
    if (/^QUEUE_\w+_ENCRYPTION_KEYS$/.test(found)) continue;
    const meant =
      nearMiss(found, names) ?? names.find((name) => found.startsWith(name.replace('ION_KEYS', '')));
    if (meant === undefined) continue;
    throw new QueueConfigurationException(
      `The environment variable ${found} is unknown, so nothing would be encrypted. Rename it to ${meant}. If it has another ` +
        `purpose, set ${meant}=false.`,
    );
  }
}

/** Returns a warning if the variable has keys, for an application whose connections are in its code and encrypt nothing. */
export function unusedKeysWarning(environment: Environment): string | null {
  const name = variableOf(OPTION);
  const text = rawText(environment, name)?.trim().toLowerCase();
  if (!text || text === 'false') return null;
  return `${name} is set, but nothing is encrypted, because the connections are configured in code. Give them the option encryption: { keys }.`;
}
