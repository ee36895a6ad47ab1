/** The largest body that can be pushed, in bytes of UTF-8. It is RabbitMQ's default limit, and 16 times that of SQS. */
export const MAX_BODY_BYTES = 16 * 1_024 * 1_024;

/**
 * The largest body that is parsed, in characters for a string and otherwise in bytes. It leaves room for the metadata that
 * telemetry adds to the next job of a chain.
 */
export const MAX_STORED_BODY_LENGTH = MAX_BODY_BYTES + 64 * 1_024;

/**
 * How deeply a body may be nested. It is far above the 32 levels of an argument, so that unknown fields survive, and far
 * below the depth that overflows the stack.
 */
export const MAX_BODY_LEVELS = 1_000;

/** A text with more opening brackets could be nested so deeply that parsing it takes hundreds of megabytes. */
const MAX_UNSCANNED_BRACKETS = 500_000;

/**
 * Parses JSON, or returns undefined if it is nested more than `max` levels deep. Walking the result is several times
 * faster than scanning the text, so only a text that is dangerous to parse is scanned first.
 */
export function parseUpToDepth(text: string, max: number): unknown {
  if (hasMoreBrackets(text, MAX_UNSCANNED_BRACKETS))
    return nestsDeeperThan(text, max) ? undefined : JSON.parse(text);
  try {
    const value: unknown = JSON.parse(text);
    // Each level takes two characters.
    return text.length > 2 * max && hasMoreLevels(value, max) ? undefined : value;
  } catch (error) {
    if (nestsDeeperThan(text, max)) return undefined;
    throw error;
  }
}

function hasMoreLevels(value: unknown, max: number): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if (max === 0) return true;
  if (Array.isArray(value)) return value.some((element) => hasMoreLevels(element, max - 1));
  for (const key in value) {
    const field: unknown = value[key as keyof object];
    if (typeof field === 'object' && Object.hasOwn(value, key) && hasMoreLevels(field, max - 1)) return true;
  }
  return false;
}

const BACKSLASH = 0x5c;

/** Whether a JSON text is nested more than `max` levels deep. The text is scanned, not parsed. */
export function nestsDeeperThan(text: string, max: number): boolean {
  // Each level takes two characters. These two quick checks accept nearly every text.
  if (text.length <= 2 * max || !hasMoreBrackets(text, max)) return false;
  let levels = 0;
  for (let at = 0; at < text.length; at += 1) {
    switch (text[at]) {
      case '"':
        at = endOfString(text, at);
        break;
      case '[':
      case '{':
        levels += 1;
        if (levels > max) return true;
        break;
      case ']':
      case '}':
        levels -= 1;
        break;
    }
  }
  return false;
}

/** Whether the text has more than `max` opening brackets, including those inside strings. */
function hasMoreBrackets(text: string, max: number): boolean {
  if (text.length <= max) return false;
  let left = max;
  for (const bracket of ['[', '{']) {
    for (let at = text.indexOf(bracket); at !== -1; at = text.indexOf(bracket, at + 1)) {
      left -= 1;
      if (left < 0) return true;
    }
  }
  return false;
}

/** Returns the position of the string's closing quote, or the length of the text if there is none. */
export function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    if (!isEscaped(text, at)) return at;
  }
  return text.length;
}

function isEscaped(text: string, at: number): boolean {
  let before = at - 1;
  while (text.charCodeAt(before) === BACKSLASH) before -= 1;
  return (at - before) % 2 === 0;
}
