/** What the sample reads from its environment. Paths are relative to the folder it is started in. */
export interface SampleSettings {
  readonly port: number;
  readonly databaseFile: string;
  readonly outboxFile: string;
  readonly reportsFile: string;
  /** How many milliseconds a report pauses for each day of its month. */
  readonly reportDayMs: number;
  /** The URL of another mock of the language model, for tests. Without one, the sample starts its own. */
  readonly modelUrl: string | null;
  /** Above this many waiting jobs on a queue, /health/backlog answers 503. */
  readonly backlogLimit: number;
  /** The password of the dashboard, which guards the other pages too. Without one, the sample serves only this machine. */
  readonly boardPassword: string | null;
}

export function readSettings(environment: NodeJS.ProcessEnv = process.env): SampleSettings {
  return {
    port: wholeNumber(environment, 'PORT', 3_000, 65_535),
    databaseFile: environment['SAMPLE_DATABASE_FILE'] ?? 'var/sample.sqlite',
    outboxFile: environment['SAMPLE_OUTBOX_FILE'] ?? 'var/outbox.log',
    reportsFile: environment['SAMPLE_REPORTS_FILE'] ?? 'var/reports.log',
    reportDayMs: wholeNumber(environment, 'SAMPLE_REPORT_DAY_MS', 250, 60_000),
    modelUrl: environment['SAMPLE_MODEL_URL'] || null,
    backlogLimit: wholeNumber(environment, 'SAMPLE_BACKLOG_LIMIT', 100),
    boardPassword: password(environment, 'SAMPLE_BOARD_PASSWORD'),
  };
}

class SettingsError extends Error {}

/** For the start of a script: a setting that does not fit is one line and exit code 64 (usage), not a stack. */
export function settingsOrExit(): SampleSettings {
  try {
    return readSettings();
  } catch (error) {
    if (!(error instanceof SettingsError)) throw error;
    process.stderr.write(`${error.message}\n`);
    return process.exit(64);
  }
}

/** A password opens the sample to the network, so it must be long in development too. */
function password(environment: NodeJS.ProcessEnv, name: string): string | null {
  const text = environment[name] || null;
  if (text === null || text.length >= 16) return text;
  throw new SettingsError(
    `${name} needs at least 16 characters. Use the output of \`openssl rand -hex 16\`.`,
  );
}

function wholeNumber(
  environment: NodeJS.ProcessEnv,
  name: string,
  otherwise: number,
  most = Number.MAX_SAFE_INTEGER,
): number {
  const text = environment[name];
  if (text === undefined || text === '') return otherwise;
  if (/^\d+$/.test(text) && Number(text) <= most) return Number(text);
  throw new SettingsError(`${name} must be an integer from 0 to ${most}, but got "${text}".`);
}
