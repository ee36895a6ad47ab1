/** Password functions that give no password. No error may show "hunter2". */
export const BROKEN_PASSWORDS = Object.entries({
  throws() {
    throw new Error('The secret hunter2 has expired.');
  },
  rejects: () => Promise.reject('hunter2'),
  'returns no string': async () => ({ token: 'hunter2' }),
}) as unknown as [string, () => Promise<string>][];

export const hangs = (): Promise<string> => new Promise(() => undefined);
