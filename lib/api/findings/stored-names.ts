import { warning } from '../../contract/findings.js';
import { StoredNames } from '../../features/stored-names/index.js';
import type { HealthFinding, Scope } from './finding.js';

export async function checkStoredName({ connection }: Scope): Promise<HealthFinding[]> {
  const clashes = await connection.feature(StoredNames).clashes();
  return clashes.map(({ message, fix }) => ({
    ...warning('connection', `"${connection.name}" ${message}`, fix),
    cause: 'name-clash',
  }));
}
