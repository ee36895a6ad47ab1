import { DeadlineExceeded } from '../internal/deadline.js';

/** A description of an error that a health check or the dashboard may show. */
export interface SafeError {
  /** An error code or a class name. */
  readonly error: string;
  readonly message: string;
}

const MESSAGES: Readonly<Record<string, string>> = {
  QUEUE_CONNECTION_FAILED: 'The backend could not be reached.',
  QUEUE_OUTCOME_UNKNOWN: 'The connection to the backend was lost before it responded.',
  QUEUE_SERVER_REFUSED: 'The backend is temporarily rejecting requests.',
  SCHEMA_OUTDATED: 'The queue tables are missing or out of date. Run the migrations.',
};

/** Never uses the error's own message, because a driver's message can contain hosts, user names and passwords. */
export function safeError(error: unknown): SafeError {
  if (error instanceof DeadlineExceeded)
    return { error: 'TIMEOUT', message: `The backend did not respond within ${error.timeoutMs} ms.` };
  const name = nameOf(error);
  return { error: name, message: MESSAGES[name] ?? 'The request to the backend failed. Check the logs.' };
}

/** A driver can put any text in `code` and `name`, so they are used only if they look like a code or a class name. */
function nameOf(error: unknown): string {
  try {
    if (!(error instanceof Error)) return 'Error';
    const code: unknown = 'code' in error ? error.code : undefined;
    if (typeof code === 'string' && /^[A-Z][A-Z0-9_]{1,63}$/.test(code)) return code;
    return /^[A-Z][A-Za-z]{1,63}$/.test(error.name) ? error.name : 'Error';
  } catch {
    return 'Error';
  }
}
