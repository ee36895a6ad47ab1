import { describe } from '../internal/describe.js';
import { InvalidQueueArgumentException, LIMIT, parseArgument } from '../contract/index.js';
import type { BullBoardOptions } from './bull-board-options.js';

export const BOARD_OPTIONS = [
  'connections',
  'queues',
  'readOnly',
  'showMetadata',
  'maxTextLength',
  'timeoutMs',
];

/** An option that is misspelt would show what it was to hide, so unknown ones are refused. */
export function checkBoardOptions(options: BullBoardOptions): void {
  for (const key of Object.keys(options)) {
    if (BOARD_OPTIONS.includes(key)) continue;
    throw new InvalidQueueArgumentException(
      `bullBoardQueues(): expected options among ${BOARD_OPTIONS.join(', ')}, came "${key}".`,
    );
  }
  const { maxTextLength, timeoutMs, readOnly, showMetadata } = options;
  if (maxTextLength !== undefined) parseArgument('bullBoardQueues(): maxTextLength', LIMIT, maxTextLength);
  if (timeoutMs !== undefined) parseArgument('bullBoardQueues(): timeoutMs', LIMIT, timeoutMs);
  for (const [name, value] of Object.entries({ readOnly, showMetadata })) {
    if (value === undefined || typeof value === 'boolean') continue;
    throw new InvalidQueueArgumentException(
      `bullBoardQueues(): ${name}: expected true or false, came ${describe(value)}.`,
    );
  }
}
