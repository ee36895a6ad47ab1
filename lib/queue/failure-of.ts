import { type Failure, type FailureCause, QueueServerException, ServerRefused } from '../contract/index.js';
import { DeadlineExceeded } from '../internal/deadline.js';
import { CAUSE } from '../internal/format.js';
import { orUndefined } from '../internal/or-undefined.js';
import type { Redact, Secrets } from '../jobs/index.js';

/** The limits of a stored error, in characters. */
const MAX_NAME_LENGTH = 256;
const MAX_MESSAGE_LENGTH = 8_192;
const MAX_STACK_LENGTH = 32_768;

/** A longer text is not read. One that was built by `repeat()` or `+` can be larger than the heap, until it is read. */
const MAX_READ_LENGTH = 32 * 1_024 * 1_024;
/** Converting a larger bigint to a string is slow. */
const MAX_BIGINT_BITS = 16_384;

/**
 * Returns the stored form of an error: text that any database accepts, cut to a bounded length, with `[redacted]` in
 * place of each secret. Never throws.
 */
export function failureOf(error: unknown, cause: FailureCause, redact: Redact = (text) => text): Failure {
  const clean = (text: string, maxLength: number): string => cleanText(text, maxLength, redact);
  try {
    const message = messageOfThrown(error, (text) => clean(text, MAX_MESSAGE_LENGTH));
    const stack = ['name', 'message'].some((key) => isLongList(read(error, key)))
      ? undefined
      : textAt(error, 'stack');
    return {
      cause,
      error: clean(nameOfThrown(error), MAX_NAME_LENGTH),
      message: storable(message, MAX_MESSAGE_LENGTH),
      stack: stack === undefined ? null : clean(stack, MAX_STACK_LENGTH),
    };
  } catch {
    // Redaction can make a string longer than the engine allows.
    return { cause, error: typeof error, message: '(unreadable)', stack: null };
  }
}

/** Redacts a text and then shortens it, because a secret that was cut in two would not be found. */
export function cleanText(text: string, maxLength: number, redact: Redact): string {
  if (text.length > MAX_READ_LENGTH) return `(a string of length ${text.length})`;
  return storable(redact(text), maxLength);
}

/** The name and the message of `failureOf()`, for a record of the state store. */
export function summaryOf(thrown: unknown, secrets?: Secrets): { name: string; message: string } {
  const { error: name, message } = failureOf(thrown, 'fatal', secrets?.forStorage);
  return { name, message };
}

/** For `catch()`. It swallows the error of a server, and throws any other. */
export function ignoreOutage(error: unknown): void {
  if (!(error instanceof QueueServerException)) throw error;
}

/** Whether a request needs a permission that a restricted user may lack. */
export function isForbidden(error: unknown): boolean {
  return error instanceof ServerRefused && error.isForbidden === true;
}

/** For `catch()`. It returns null if a permission is missing, and throws any other error. */
export function ignoreForbidden(error: unknown): null {
  if (isForbidden(error)) return null;
  throw error;
}

/** Returns an error as it is, and wraps any other thrown value in one. */
export function asError(error: unknown): Error {
  return error instanceof Error ? error : new Error(errorText(error).message);
}

/** The bounded message and stack of any thrown value, for a log entry. Never throws. */
export function errorText(error: unknown): { readonly message: string; readonly stack: string | undefined } {
  const { error: name, message, stack } = failureOf(error, 'fatal');
  return { message: message || name, stack: stack ?? undefined };
}

/** Databases reject NUL and lone surrogates, and recording a failure must never fail because of its text. */
export function storable(text: string, maxLength: number): string {
  return shorten(shorten(text, maxLength).replaceAll('\0', '\\0'), maxLength).toWellFormed();
}

/** Cuts out the middle, because a message ends with its causes and a stack ends with its frames. */
function shorten(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  const tail = Math.floor(maxLength / 4);
  return `${text.slice(0, maxLength - tail - 3)}...${text.slice(-tail)}`;
}

/** How many nested values one message covers, and how many of them may come from one list. */
const MAX_VALUES = 20;
const MAX_OF_LIST = 5;
const MAX_KEYS = 10;

/** Only these fields of a thrown object are shown, because any other may hold payload values. */
const DETAILS = ['code', 'errorCode', 'errno', 'status', 'statusCode', 'statusText', 'type', 'title'];
const NESTED = ['cause', 'error', 'err', 'errors', 'reason'];

const FIELD_NAME = /^[A-Za-z_]{1,32}$/;

/** Redacts and shortens one piece of text. */
type Clean = (text: string) => string;

/** Reads a property of any value. A getter or a proxy that throws counts as a missing property. */
function read(value: unknown, key: string): unknown {
  return orUndefined(() => (value as Record<string, unknown> | null | undefined)?.[key]);
}

/** Returns a property that is a non-empty string. */
function textAt(value: unknown, key: string): string | undefined {
  const text = read(value, key);
  return typeof text === 'string' && text !== '' ? text : undefined;
}

/** The first read of a stack joins the error's name and message, which may never end for nested arrays. */
function isLongList(value: unknown): boolean {
  return (
    orUndefined(() => Array.isArray(value) && (value.length > 1_000 || value.some(Array.isArray))) === true
  );
}

/** Also recognizes errors from another realm, such as a `vm` context or Jest's sandbox. */
function isError(value: unknown): boolean {
  return Error.isError(value) || orUndefined(() => value instanceof Error) === true;
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}

/** The name of a thrown value, or else its class, or else its type. */
function nameOfThrown(value: unknown): string {
  if (!isObject(value)) return typeof value;
  // The `name` of an object that does not look like an error may be a person's.
  const isErrorLike = isError(value) || textAt(value, 'message') !== undefined;
  const name =
    (isErrorLike ? textAt(value, 'name') : undefined) ?? textAt(read(value, 'constructor'), 'name');
  return name === undefined || name === 'Object' ? 'object' : name;
}

/** The message of any thrown value, followed by those of its causes and of the errors that it bundles. Never throws. */
function messageOfThrown(thrown: unknown, clean: Clean): string {
  const parts: string[] = [];
  const seen = new Set<unknown>();
  const visit = (value: unknown): void => {
    if (seen.has(value) || seen.size === MAX_VALUES) return;
    const isCause = seen.size > 0;
    seen.add(value);
    const nested =
      orUndefined(() => nestedIn(value).filter((each) => each !== undefined && each !== null)) ?? [];
    let text = orUndefined(() => ownText(value, nested.length > 0, isCause, clean)) ?? '(unreadable)';
    if (isCause && isError(value)) text = `${clean(nameOfThrown(value))}: ${text}`;
    // The message of a stored error already ends with its causes.
    if (text !== '' && !parts.at(-1)?.endsWith(CAUSE + text)) parts.push(text);
    for (const each of nested) visit(each);
  };
  visit(thrown);
  if (parts.length === 0 && isObject(thrown) && !isError(thrown)) return clean(nameOfThrown(thrown));
  return parts.join(CAUSE);
}

/** An ordinary error explains itself, so its other fields are not searched. */
function isOrdinaryError(value: object): boolean {
  const message = textAt(value, 'message');
  return isError(value) && message !== undefined && message !== '[object Object]';
}

function nestedIn(value: unknown): readonly unknown[] {
  if (!isObject(value)) return [];
  if (Array.isArray(value)) return value.slice(0, MAX_OF_LIST);
  if (!isOrdinaryError(value)) {
    const message = read(value, 'message');
    const response = read(value, 'response');
    return [
      typeof message === 'string' ? undefined : message,
      ...NESTED.map((key) => read(value, key)),
      // A response that is a string is a body, which may hold payload values.
      isObject(response) ? response : undefined,
    ];
  }
  const isBundle = value instanceof AggregateError || textAt(value, 'name') === 'AggregateError';
  // Nest's HttpException uses its class as the message if its response has a list of messages, or none.
  const response = typeof read(value, 'getResponse') === 'function' ? read(value, 'response') : undefined;
  const details = isObject(response) ? (read(response, 'message') ?? response) : undefined;
  const cause =
    read(value, 'cause') ??
    (textAt(value, 'name')?.startsWith('Sequelize') ? read(value, 'original') : undefined);
  return [isObject(details) ? details : undefined, cause, isBundle ? read(value, 'errors') : undefined];
}

function ownText(value: unknown, hasNested: boolean, isCause: boolean, clean: Clean): string {
  if (typeof value === 'function') return clean(`the function ${value.name}`);
  if (typeof value === 'bigint' && BigInt.asIntN(MAX_BIGINT_BITS, value) !== value) return '(a huge bigint)';
  if (!isObject(value)) return clean(String(value));
  const message = clean(textAt(value, 'message') ?? '');
  if (isOrdinaryError(value)) return message;
  const details = DETAILS.flatMap((key) => {
    const detail = read(value, key);
    const isShown = typeof detail === 'number' || (typeof detail === 'string' && detail !== '');
    return isShown ? [`${key}: ${clean(String(detail))}`] : [];
  }).join(', ');
  if (message !== '' && details !== '') return `${message} (${details})`;
  return message || details || (hasNested || isError(value) ? '' : clean(describeObject(value, isCause)));
}

/** For an object without any known field: the result of its own `toString()`, or else the names of its fields. */
function describeObject(value: object, isCause: boolean): string {
  if (Array.isArray(value) || ArrayBuffer.isView(value)) return '';
  // A cause may be plain data, such as a URL with a password.
  const text = isCause ? undefined : orUndefined(() => String(value));
  if (text !== undefined && !text.startsWith('[object ')) return text;
  const keys = Object.keys(value).filter((key) => FIELD_NAME.test(key));
  const fields = keys.length === 0 ? '' : ` (fields: ${keys.slice(0, MAX_KEYS).join(', ')})`;
  return `an object without a message${fields}`;
}

/** A description of an error that a health check or the dashboard may show. */
export interface SafeError {
  /** An error code or a class name. */
  readonly error: string;
  readonly message: string;
}

const MESSAGES: Readonly<Record<string, string>> = {
  QUEUE_CONNECTION_FAILED: 'The backend could not be reached, or it rejected the login.',
  QUEUE_OUTCOME_UNKNOWN: 'The connection to the backend was lost before it responded.',
  QUEUE_SERVER_REFUSED: 'The backend rejected the request. Check the logs.',
  SCHEMA_OUTDATED: 'The queue tables are missing or out of date. Run the migrations.',
};

/** Never uses the error's own message, because a driver's message can contain hosts, user names and passwords. */
export function safeError(error: unknown): SafeError {
  if (error instanceof DeadlineExceeded)
    return { error: 'TIMEOUT', message: `The backend did not respond within ${error.timeoutMs} ms.` };
  const name = safeNameOf(error);
  if (error instanceof ServerRefused && error.isForbidden === true)
    return {
      error: name,
      message: "The backend's user lacks a permission. `npx kinetis-queue doctor` names it.",
    };
  return { error: name, message: MESSAGES[name] ?? 'The request to the backend failed. Check the logs.' };
}

/** A driver can put any text in `code` and `name`, so they are used only if they look like a code or a class name. */
function safeNameOf(error: unknown): string {
  if (!isError(error)) return 'Error';
  const [code = '', name = ''] = [textAt(error, 'code'), textAt(error, 'name')];
  if (/^[A-Z][A-Z0-9_]{1,63}$/.test(code)) return code;
  return /^[A-Z][A-Za-z]{1,63}$/.test(name) ? name : 'Error';
}
