// The application and its test communicate through files in the working directory.
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

/** Tells the test that something has happened. */
export function note(event, fields) {
  appendFileSync('notes.jsonl', `${JSON.stringify({ event, pid: process.pid, ...fields })}\n`);
}

/** Whether the test has called `proceed()`. */
export const mayProceed = () => existsSync('proceed');

export async function waitToProceed() {
  while (!mayProceed()) await sleep(20);
}
