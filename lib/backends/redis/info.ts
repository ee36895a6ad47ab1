/** Returns an empty string if the reply to `INFO` lacks the field. */
export function infoField(info: string, name: string): string {
  return new RegExp(`^${name}:(.*)$`, 'm').exec(info)?.[1] ?? '';
}
