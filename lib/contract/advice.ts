// Advice must name what the user can change: an option for a connection in code, and otherwise its variable.

const VARIABLES = {
  stateStore: 'STATE_STORE',
  outbox: 'OUTBOX',
  storedName: 'STORED_NAME',
  inbox: 'INBOX',
  monitoring: 'MONITORING',
  limits: 'LIMITS',
  encryption: 'ENCRYPTION_KEYS',
  allowEviction: 'REDIS_ALLOW_EVICTION',
};

export const NO_INBOX =
  'Only a SQL connection has an inbox. Turn it on there, and make that connection the outbox of this one.';

/** The backends that environment variables configure. `prefix` begins their names, as in QUEUE_LEDGER_. */
export const FROM_ENVIRONMENT = new WeakMap<
  object,
  { readonly prefix: string; readonly isCli: boolean } | undefined
>();

/** Returns the words that follow "Set" in a message, such as QUEUE_MONITORING=true. Without a value, it returns only the name. */
export function settingOf(backend: object, option: keyof typeof VARIABLES, value?: string | true): string {
  const literal = value === true ? value : `'${value}'`;
  const inCode = value === undefined ? `\`${option}\`` : `\`${option}: ${literal}\` on the connection`;
  const origin = FROM_ENVIRONMENT.get(backend);
  if (origin === undefined) return inCode;
  const variable = origin.prefix + VARIABLES[option] + (value === undefined ? '' : `=${value}`);
  // These two take effect in the workers, and the CLI cannot see how the workers are configured.
  const isForWorkers = origin.isCli && (option === 'monitoring' || option === 'limits');
  return isForWorkers ? `${inCode} in your application (${variable} if variables configure it)` : variable;
}
