import * as v from 'valibot';

/**
 * Returns the current password or token. It is called for each new connection.
 *
 * @publicApi
 */
export type PasswordFunction = () => string | Promise<string>;

export const PASSWORD_FUNCTION = v.custom<PasswordFunction>((value) => typeof value === 'function');

/** A password function gave no password. Only this login fails, and the next one calls the function again. */
export class NoPassword extends Error {
  constructor(problem = 'did not return in time') {
    super(`the password function ${problem}`);
  }
}

export const NO_PASSWORD_ADVICE =
  'The next connection calls the function again. If this continues, check its token provider, and log its errors inside it.';

/** Rejects with `NoPassword`. That has no cause, because the error of a token provider can contain its credentials. */
export async function fetchPassword(password: PasswordFunction): Promise<string> {
  let value: unknown;
  try {
    value = await password();
  } catch (error) {
    const { code, name } = Object(error);
    const kind = [code, name].find((word) => typeof word === 'string' && /^([A-Z_]+|\w+Error)$/.test(word));
    throw new NoPassword(`threw ${kind ?? 'an error'}`);
  }
  if (typeof value === 'string') return value;
  throw new NoPassword(`must return a string, but got ${value === null ? 'null' : typeof value}`);
}
