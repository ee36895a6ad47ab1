// How records and their index entries are written as text. scripts/state/parts/record.lua describes the format.
import type { StatePlace, StateRecord, StateTime, StateWrite } from '../../../contract/index.js';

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

/** The arguments of scripts/state/write.lua. */
export function argumentsOfWrites(writes: readonly StateWrite[], channel: string): string[] {
  const args = [channel, ''];
  const notified: string[] = [];
  for (const { kind, name, ifVersion, put } of writes) {
    const place =
      put?.listed === undefined ? '' : `${put.listed.group}\t${positionText(put.listed.position)}`;
    const text = put === null ? '' : `${place}\n${put.version}\n${put.value}`;
    args.push(
      `${fieldOf(kind, name)}\n${ifVersion ?? ''}\n${timeText(put?.due)} ${timeText(put?.expires)}\n${text}`,
    );
    if (put?.notifies) notified.push(name);
  }
  args[1] = notified.join('\n');
  return args;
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

function timeText(time: StateTime | undefined): string {
  if (time === undefined) return '';
  return 'at' in time ? `@${time.at}` : `+${time.inMs}`;
}
