// Connections in code read no variables. Ignoring one of those below would leave secrets readable, or let two environments
// share their jobs, so it must agree with the code. Applying it instead would strand the jobs that are stored already.
import * as v from 'valibot';
import { BROKER_ADDRESSES, hostAndPort } from '../../backends/rabbitmq/address.js';
import { DEFAULT_PREFIX } from '../../backends/redis/default-prefix.js';
import { DEFAULT_TABLE_PREFIX } from '../../backends/sql/tables.js';
import { GIVEN_FEATURES, type LocatedBackend, QueueConfigurationException } from '../../contract/index.js';
import { coversPrefix } from '../../internal/prefix.js';
import type { QueueConnection } from '../../queue/index.js';
import { RABBITMQ_OPTIONS, SQS_OPTIONS } from './broker-variables.js';
import { CONNECTION_OPTIONS } from './connection-options.js';
import type { Option } from './option.js';
import { type Environment, variableOf, Variables } from './variables.js';

/** One setting of one connection. */
interface Setting {
  /** The name of the option in code. */
  readonly option: string;
  /** Whether the code sets that option. */
  readonly isGiven: boolean;
  /** The first of these that is set counts. */
  readonly variables: readonly Option[];
  agreesWith(text: string): boolean | Promise<boolean>;
  /** Whether this connection needs the setting too, if the code passes the variable only to `other`. */
  isSharedWith?(other: QueueConnection): boolean;
}

type GivenOptions = Readonly<Record<string, unknown>>;

/** Returns the error for the first variable that differs from what is in effect, or null. It shows no value of a variable. */
export async function findIgnoredVariable(
  connections: readonly QueueConnection[],
  environment: Environment,
): Promise<QueueConfigurationException | null> {
  const variables = new Variables(environment);
  const checks = [];
  for (const connection of connections.filter(({ backend }) => backend.capabilities.durable)) {
    for (const setting of settingsOf(connection)) {
      const own = setting.variables.map((option) => variableOf(option, connection.name));
      const names = [...own, ...setting.variables.map((option) => variableOf(option))];
      const variable = names.find((name) => variables.textOf(name) !== undefined);
      if (variable === undefined) continue;
      const agrees = await setting.agreesWith(variables.textOf(variable) ?? '');
      checks.push({ connection, setting, variable, own, agrees });
    }
  }
  for (const { connection, setting, variable, own } of checks.filter(({ agrees }) => !agrees)) {
    const users = checks.filter((other) => other.variable === variable && other.agrees);
    // The variable of the default connection says nothing against a value that the code has chosen for another one.
    const isIgnored =
      users.length === 0
        ? own.includes(variable) || !setting.isGiven
        : !setting.isGiven && users.some((user) => setting.isSharedWith?.(user.connection));
    if (!isIgnored) continue;
    const isKeys = setting.option === 'encryption';
    const drain =
      isKeys || ['limits', 'inbox', 'encryption.decryptOnly'].includes(setting.option)
        ? ''
        : ' once the queues are empty, because stored jobs do not move';
    const escape =
      isKeys && !own.includes(variable) ? `set ${own[0]}=false` : 'remove or rename the variable';
    return new QueueConfigurationException(
      `${variable} would be ignored, because the connection "${connection.name}" is configured in code, and its option ` +
        `"${setting.option}" ${setting.isGiven ? 'has another value' : 'is not set'}. Pass the variable to that option${drain}. ` +
        `To keep the present setting, ${escape}.`,
    );
  }
  return null;
}

function settingsOf(connection: QueueConnection): Setting[] {
  const keys = connection.settings.encryption?.keys ?? [];
  return [
    {
      option: 'encryption',
      isGiven: keys.length > 0,
      variables: [CONNECTION_OPTIONS.encryptionKeys],
      agreesWith: (text) => text.toLowerCase() === 'false' || hasKeys(keys, text),
      // What a state store or an outbox holds for another connection is encrypted with the keys of that one.
      isSharedWith: (other) => ![other.stateStoreName, other.settings.outbox].includes(connection.name),
    },
    ...decryptOnlyOf(connection),
    {
      option: 'storedName',
      isGiven: connection.settings.storedName !== undefined,
      variables: [CONNECTION_OPTIONS.storedName],
      agreesWith: (text) => text === connection.storedName,
    },
    ...serverSettingsOf(connection),
  ];
}

/** The variable says nothing about a connection without keys. */
function decryptOnlyOf({ settings: { encryption }, keyring }: QueueConnection): Setting[] {
  if (encryption === undefined) return [];
  const { decryptOnly } = encryption;
  return [
    {
      option: 'encryption.decryptOnly',
      isGiven: decryptOnly !== undefined,
      variables: [CONNECTION_OPTIONS.decryptOnly],
      agreesWith: (text) => CONNECTION_OPTIONS.decryptOnly.parse(text) === (decryptOnly ?? false),
      isSharedWith: (other) => other.keyring.ids.includes(keyring.ids[0] ?? ''),
    },
  ];
}

/** A program may decode the variable itself, so only those of its words count that look like keys. */
function hasKeys(inEffect: readonly string[], text: string): boolean {
  const bytesOf = (key: string): string => Buffer.from(key, 'base64').toString('hex');
  const wanted = text
    .split(/[^\w+/=-]+/)
    .filter((word) => /^[^=]{43}=?$/.test(word))
    .map(bytesOf);
  const [first, ...older] = inEffect.map(bytesOf);
  return (
    first !== undefined && wanted.every((key, index) => key === first || (index > 0 && older.includes(key)))
  );
}

/** The options of a custom backend are unknown. */
function serverSettingsOf({ backend }: QueueConnection): Setting[] {
  const given = GIVEN_FEATURES.get(backend) as GivenOptions | undefined;
  if (given === undefined) return [];
  const setting = (option: string, variable: Option, agreesWith: Setting['agreesWith']): Setting => ({
    option,
    isGiven: (given[option] ?? given['client']) !== undefined,
    variables: [variable],
    agreesWith,
  });
  const prefix = (option: string, byDefault: string, ...variables: Option[]): Setting => ({
    option,
    isGiven: given[option] !== undefined,
    variables: [...variables, CONNECTION_OPTIONS.prefix],
    // A schema separates environments as well as a prefix does.
    agreesWith: (text) =>
      coversPrefix(String(given[option] ?? byDefault), text, byDefault) ||
      coversPrefix(String(given['schema'] ?? ''), text, ''),
    isSharedWith: (other) => other.backend.driver === backend.driver,
  });
  const needed = (option: 'limits' | 'inbox'): Setting =>
    setting(
      option,
      CONNECTION_OPTIONS[option],
      (text) => Boolean(given[option]) || /^(false|\{\})$/i.test(text),
    );
  const location = async () => (backend as LocatedBackend).describeLocation?.().catch(() => undefined);
  switch (backend.driver) {
    case 'sql':
      return [needed('limits'), needed('inbox'), prefix('tablePrefix', DEFAULT_TABLE_PREFIX)];
    case 'redis':
      return [needed('limits'), prefix('prefix', DEFAULT_PREFIX)];
    case 'rabbitmq':
      return [
        needed('limits'),
        prefix('queuePrefix', '', RABBITMQ_OPTIONS.queuePrefix),
        setting('url', RABBITMQ_OPTIONS.url, (text) => {
          const inEffect = brokersOf(given['url'] ?? RABBITMQ_OPTIONS.url.defaultText);
          return brokersOf(text).some((broker) => inEffect.includes(broker));
        }),
      ];
    case 'sqs':
      return [
        needed('limits'),
        prefix('queuePrefix', '', SQS_OPTIONS.queuePrefix),
        setting('accountId', SQS_OPTIONS.accountId, (text) => text === given['accountId']),
        setting('region', SQS_OPTIONS.region, async (text) => text === (await location())?.['region']),
        setting(
          'endpoint',
          SQS_OPTIONS.endpoint,
          async (text) => (await location())?.server === `SQS at ${URL.parse(text)?.host}`,
        ),
      ];
    default:
      return [];
  }
}

/** The credentials are left out, because a program may add its own. */
function brokersOf(url: unknown): string[] {
  const { success, output } = v.safeParse(BROKER_ADDRESSES, url);
  if (!success) return [];
  return output.map(
    (address) => `${address.protocol}://${hostAndPort(address)}/${address.vhost.replace(/^%2f$/i, '')}`,
  );
}
