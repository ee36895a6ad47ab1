// How records and their index entries are written as text. scripts/state/parts/record.lua describes the format.
import type {
  ScannedRecord,
  StatePlace,
  StatePut,
  StateRecord,
  StateTime,
  StateWrite,
} from '../../../contract/index.js';

const HEADER = /^\d*\n(\d*)\n(\d+)\n([^\n]*)\n([^\n]+)\n/;

/** Added to a negative position, so that its digits sort in the right order. */
const NEGATIVE_OFFSET = 2 ** 53;

export function fieldOf(kind: string, name: string): string {
  return `${kind}\t${name}`;
}

/** Returns the name at the end of a field or of an index entry. */
export function nameIn(text: string): string {
  return text.slice(text.lastIndexOf('\t') + 1);
}

/** Adds the 5 arguments that scripts/state/parts/put.lua reads. */
export function addWrite(args: unknown[], { kind, name, ifVersion, put }: StateWrite): void {
  args.push(fieldOf(kind, name), ifVersion ?? '');
  const place = put?.listed === undefined ? '' : `${put.listed.group}\t${positionText(put.listed.position)}`;
  if (put === null) args.push('', '', '');
  else args.push(`${timeText(put.due)} ${timeText(put.expires)}`, place, textOf(put));
}

/** The text of a record from its version on. */
export function textOf({ version, value }: StatePut): string {
  return `${version}\n${value}`;
}

/** The message for the listeners of the records. It is empty if no write notifies. */
export function notifiedBy(writes: readonly StateWrite[]): string {
  let names = '';
  for (const { name, put } of writes) if (put?.notifies) names += names === '' ? name : `\n${name}`;
  return names;
}

/** Returns null for a record that is missing, malformed or expired, or that is no longer at `place` in its group. */
export function recordOf(name: string, stored: unknown, now: number, place?: string): StateRecord | null {
  const text = String(stored);
  const [header, expires, updatedAt, storedPlace, version] = HEADER.exec(text) ?? [];
  if (header === undefined || version === undefined) return null;
  if ((expires !== '' && Number(expires) <= now) || (place !== undefined && place !== storedPlace))
    return null;
  return { name, version, value: text.slice(header.length), updatedAt: Number(updatedAt) };
}

/** Returns null for a record that is malformed or expired. */
export function scannedRecordOf(field: string, stored: unknown, now: number): ScannedRecord | null {
  const text = String(stored);
  const record = recordOf(nameIn(field), text, now);
  if (record === null) return null;
  const [, expires, , place = ''] = HEADER.exec(text) ?? [];
  return {
    kind: field.slice(0, field.indexOf('\t')),
    name: record.name,
    value: record.value,
    expiresAt: expires ? Number(expires) : null,
    group: place === '' ? null : place.slice(0, place.lastIndexOf('\t')),
  };
}

/** The end of an entry of the `listed` index, after its kind and group. */
export function placeText([position, name]: StatePlace): string {
  return `${positionText(position)}\t${name}`;
}

/** Returns the part of an entry of the `listed` index that its record repeats: the group and the position. */
export function storedPlaceIn(member: string): string {
  return member.slice(member.indexOf('\t') + 1, member.lastIndexOf('\t'));
}

export function placeIn(member: string): StatePlace {
  const [, , position = '', name = ''] = member.split('\t');
  return [Number(position.slice(1)) - (position.startsWith('-') ? NEGATIVE_OFFSET : 0), name];
}

/** Sorts as text in the order of the numbers, because "-" comes before "0". */
function positionText(position: number): string {
  return position < 0
    ? `-${String(position + NEGATIVE_OFFSET).padStart(16, '0')}`
    : String(position).padStart(17, '0');
}

export function timeText(time: StateTime | undefined): string {
  if (time === undefined) return '';
  return 'at' in time ? `@${time.at}` : `+${time.inMs}`;
}
