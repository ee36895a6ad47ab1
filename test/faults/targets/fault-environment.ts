import type { FaultConnection } from '../app/fault-environment.js';

/** The environment variables that a process needs to connect. */
export function faultEnvironment(connection: FaultConnection): Readonly<Record<string, string>> {
  return { FAULT_CONNECTION: JSON.stringify(connection) };
}
