import {
  MissingEncryptionKeyException,
  QueueException,
  QueueNotAdministrableException,
  QueueNotClearableException,
  QueueNotConsumableException,
  ServerRefused,
} from '../contract/index.js';
import { exitCodeOf as workerExitCodeOf } from '../module/worker/run-worker.js';

/** 0 is success and 1 is a rejection. The others come from BSD's sysexits: usage, server unavailable and internal error. */
export type ExitCode = 0 | 1 | 64 | 69 | 70;

/** The command was rejected and changed nothing. */
export class CommandRefusedException extends QueueException {
  readonly code = 'QUEUE_COMMAND_REFUSED';
}

/** `what` names what the command would delete. */
export function assertForced(force: boolean, what: string): void {
  if (force) return;
  throw new CommandRefusedException(
    `This would permanently delete ${what}. Nothing was changed. Add --force to confirm.`,
  );
}

const REJECTIONS = [
  CommandRefusedException,
  MissingEncryptionKeyException,
  QueueNotAdministrableException,
  QueueNotClearableException,
  QueueNotConsumableException,
  ServerRefused,
];

export function exitCodeOf(error: unknown): ExitCode {
  if (REJECTIONS.some((type) => error instanceof type)) return 1;
  const code = workerExitCodeOf(error);
  return code === 64 || code === 69 ? code : 70;
}
