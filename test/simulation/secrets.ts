// In a run with encryption, the application puts a marker into every value that must be encrypted. No server may ever see it.
// Each job has its own marker in a sensitive argument. Handlers also quote those of other jobs, and no log may show any.
import type { Process } from './clock.js';
import type { Plan } from './plan.js';

export const MARKER = 'TopSecretMarker';
/** For the time of the setting `outdatedMs`, this worker has only the old key. Then a deploy replaces it. */
export const OUTDATED_WORKER = 'worker1';

const [OLD_KEY, NEW_KEY] = ['old', 'new'].map((fill) => Buffer.alloc(32, fill).toString('base64'));
const SECRET = new RegExp(`${MARKER}\\([^)]*\\)`, 'g');
/** Base64 has three forms of a string, depending on its offset. Their ends depend on the bytes around it. */
const IN_BASE64 = ['', ' ', '  '].map((before) => btoa(before + MARKER).slice(4, -4));

const numberOf = ({ name }: Process) => Number(name.match(/\d+$/)?.[0] ?? 0);

/** The option `encryption` of a process. In a rotation, every second one still encrypts with the old key. */
export function encryptionOf(process: Process, { encryptionKeys, outdatedMs }: Plan['settings']) {
  if (encryptionKeys === undefined) return undefined;
  if (encryptionKeys === 1 || (outdatedMs && process.name === OUTDATED_WORKER)) return { keys: [OLD_KEY] };
  return { keys: numberOf(process) % 2 === 1 ? [OLD_KEY, NEW_KEY] : [NEW_KEY, OLD_KEY] };
}

/** Whether a worker has copies of the classes that mark nothing. Two of three do, including the first. */
export const lacksMarks = (worker: Process, settings: Plan['settings']) =>
  settings.hasUnmarkedWorkers && numberOf(worker) % 3 !== 2;

/** Cuts the sensitive arguments of any jobs out of a value. The other markers are encrypted, but are not sensitive. */
export const argumentsIn = (value: unknown) =>
  JSON.stringify(value)
    ?.match(SECRET)
    ?.filter((secret) => secret.includes('argument of')) ?? [];

/** Returns a secret that a request or a reply reveals. */
export const leakIn = (text: string) =>
  text.match(SECRET)?.[0] ?? [MARKER, ...IN_BASE64].find((form) => text.includes(form));

/** The marker in the values of a job that an erasure must delete. It needs no encryption. */
export const erasableMarker = (name: string) => `Erasable<${name}>`;

/** The names of the jobs whose markers a string has. */
export const erasableIn = (text: string) => [...new Set(text.match(/(?<=Erasable<)[^>]+/g))];

/** A result or an error message as a status shows it. */
export const redacted = (text: string) => text.replaceAll(SECRET, '[redacted]');
