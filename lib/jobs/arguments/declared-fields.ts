// Checks the names in the option `sensitive` against the job's schema.
import { JobDeclarationException } from '../../contract/index.js';
import { didYouMean } from '../../internal/near-miss.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { StandardSchema } from './custom-codecs.js';
import { partsOfField } from './marked-values.js';
import { isPlainObject } from './wire-value.js';

/** Only an object schema of Zod or Valibot lists its fields. Without one, a field that a job lacks may be optional. */
export function assertDeclared(
  job: string,
  fields: readonly string[],
  schema: StandardSchema | undefined,
): void {
  // A recursive schema may refer to one that does not exist yet.
  const entries: unknown = orUndefined(() => Object(schema).shape ?? Object(schema).entries);
  if (!isPlainObject(entries) || keepsUnknownKeys(schema)) return;
  const known = Object.keys(entries);
  const unknown = fields.find(
    (field) => ![field, partsOfField(field)[0]].some((key) => known.includes(key ?? '')),
  );
  if (unknown === undefined) return;
  throw new JobDeclarationException(
    `defineJob("${job}"): sensitive names "${unknown}", but the schema has no such field.${didYouMean(unknown, known)} Correct the ` +
      'name, write a nested field as "card.number", or add the field to the schema.',
  );
}

function keepsUnknownKeys(schema: unknown): boolean {
  const { type, _def: zod } = Object(schema);
  if (zod === undefined) return type === 'loose_object' || type === 'object_with_rest';
  // Zod 3 names the type in `typeName`, and Zod 4 in `type`.
  const { _def: catchall } = Object(zod.catchall);
  const { typeName, type: others = typeName ?? 'never' } = Object(catchall);
  return zod.unknownKeys === 'passthrough' || !/never/i.test(others);
}
