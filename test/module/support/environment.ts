import { Variables } from '../../../lib/module/configuration/variables.js';
import { type EnvironmentReader, readConnection } from '../../../lib/module/environment-connections.js';

/** An application with MikroORM, in a folder without a .env file. */
export const APPLICATION: EnvironmentReader = {
  isCli: false,
  hasMikroOrm: true,
  folder: 'test/module/support',
};

/** Returns the backend, the options and the warnings that the variables give for a connection. */
export function connectionOf(
  variables: Record<string, string>,
  name = 'default',
  reader: Partial<EnvironmentReader> = {},
) {
  const warnings: string[] = [];
  const warn = (message: string) => void warnings.push(message);
  return { ...readConnection(new Variables(variables, name), { ...APPLICATION, ...reader }, warn), warnings };
}
