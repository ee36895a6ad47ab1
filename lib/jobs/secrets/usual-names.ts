// Logs and displays hide the strings under the usual names of secrets, marked or not. Stored values do not depend on these names.
import { ENCRYPTED } from '../../contract/index.js';
import { REDACTED } from '../arguments/schema-output.js';
import { isPlainObject } from '../arguments/wire-value.js';

/** These may end a longer word, as in `accesstoken`. */
const ENDINGS = [
  'pass_?(word|phrase|code)',
  'passwd',
  'secret',
  'token',
  'credential',
  'authorization',
  'auth_?header',
  'cookie',
  '(api|access|secret|private|signing|encryption)_?key',
  'card_?number',
  'connection_?string',
];
/** These also end ordinary words, such as `bypass` and `spin`. */
const WHOLE_WORDS = ['pass', 'pwd', 'pin', 'otp', 'totp', 'jwt', 'cvc', 'cvv'];
/** Any other word after the name describes the secret, as in `tokenCount` or `secretId`. */
const SAME_VALUE = ['value', 'string', 'hash', 'plain', 'confirm', 'confirmation', 'repeat'];

const USUAL_NAME = new RegExp(
  `(${ENDINGS.join('|')}|(^|_)(${WHOLE_WORDS.join('|')}))s?(_(${SAME_VALUE.join('|')}))?_?\\d{0,2}$`,
);
/** Only the end of a key counts, and a key can be long. */
const MAX_NAME_LENGTH = 64;

export function isUsualName(name: string): boolean {
  const words = name.slice(-MAX_NAME_LENGTH).replaceAll(/(?<=[a-z\d])(?=[A-Z])|\W/g, '_');
  return USUAL_NAME.test(words.toLowerCase());
}

/** Copies JSON data, with `[redacted]` in place of each string that is under a usual name at any depth. */
export function hideUsualNames<Value>(value: Value): Value {
  return withNamedStrings(value, (text) => (text === ENCRYPTED ? text : REDACTED), false) as Value;
}

/** Calls `visit` with each string that `hideUsualNames()` hides. */
export function forEachNamedString(value: unknown, visit: (text: string) => void): void {
  withNamedStrings(value, visit, false);
}

function withNamedStrings(value: unknown, replace: (text: string) => unknown, isNamed: boolean): unknown {
  if (typeof value === 'string') return isNamed ? replace(value) : value;
  if (Array.isArray(value)) return value.map((each) => withNamedStrings(each, replace, isNamed));
  if (!isPlainObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, each]) => [
      key,
      withNamedStrings(each, replace, isNamed || isUsualName(key)),
    ]),
  );
}
