import { SchemaOutdatedException, ServerRefused } from './exceptions.js';

/** Whether a request needs a table or a permission that a deployment without its feature may lack. */
export function isNotSetUp(error: unknown): boolean {
  return (
    error instanceof SchemaOutdatedException || (error instanceof ServerRefused && error.isForbidden === true)
  );
}
