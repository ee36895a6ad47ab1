import { parseArgs } from 'node:util';
import { QueueConfigurationException } from '../../contract/index.js';
import { describe } from '../../internal/describe.js';
import type { HelpRow } from '../../internal/help-text.js';
import { didYouMean } from '../../internal/near-miss.js';
import {
  checkOption,
  describeDefault,
  type Given,
  type Option,
  type OptionTable,
  readOption,
} from './option.js';

/**
 * Reads a command line. A word without a flag is a value of the flag `positional`. Throws `QueueConfigurationException` for an
 * unknown flag or an invalid value.
 */
export function readFlags<Table extends OptionTable>(
  table: Table,
  argv: readonly string[],
  positional?: string,
): { readonly help: boolean; readonly given: Given<Table> } {
  const given: Record<string, unknown> = {};
  for (const word of tokenize(table, argv)) {
    if (word.kind === 'option-terminator') continue;
    if (word.kind === 'positional' && positional === undefined) {
      throw usageError(`Expected a flag that starts with --, but got ${describe(word.value)}.`);
    }
    const token = { name: positional ?? '', rawName: '', inlineValue: true, ...word };
    if (token.name === 'help' || token.name === 'h') return { help: true, given: {} };
    const row = Object.entries(table).find(([, { flag }]) => flag === token.name);
    if (row === undefined) {
      if (token.name === 'env-file')
        throw usageError('--env-file must come before the script: node --env-file=.env dist/worker.');
      const flags = Object.values(table).flatMap(({ flag }) => flag ?? []);
      throw usageError(`Unknown flag ${token.rawName}.${didYouMean(token.name, [...flags, 'help'], '--')}`);
    }
    const [key, option] = row;
    const value = readValue(option, token.value, token.inlineValue);
    given[key] = key in given ? append(option, given[key], value) : value;
  }
  return { help: false, given: given as Given<Table> };
}

export function usageError(message: string): QueueConfigurationException {
  return new QueueConfigurationException(`${message} Run with --help to see the usage.`);
}

function tokenize(table: OptionTable, argv: readonly string[]) {
  const options: Record<string, { type: 'boolean' | 'string' }> = {};
  for (const { flag, takes } of Object.values(table)) {
    if (flag !== undefined) options[flag] = { type: takes === undefined ? 'boolean' : 'string' };
  }
  return parseArgs({ args: [...argv], options, strict: false, allowPositionals: true, tokens: true }).tokens;
}

function readValue(option: Option, text: string | undefined, isInline = false): unknown {
  const source = `--${option.flag}`;
  if (option.takes === undefined) {
    if (text !== undefined) throw usageError(`${source} does not take a value.`);
    return option.default !== true;
  }
  // In "--queue --once" the value was forgotten. In "--queue=--once" it was meant.
  if (text === undefined || (!isInline && text.startsWith('--'))) {
    throw usageError(`${source} needs a value, as in ${usageOf(option)}.`);
  }
  return readOption(option, source, text);
}

/** Validates the whole list again, because two valid parts may repeat a value. */
function append(option: Option, list: unknown, more: unknown): unknown {
  if (option.repeatable !== true) throw usageError(`--${option.flag} can be given only once.`);
  return checkOption(option, `--${option.flag}`, [list, more].flat());
}

export function usageOf({ flag, variable, takes }: Option): string {
  const name = flag === undefined ? variable : `--${flag}`;
  return `${name}${takes === undefined ? '' : `=<${takes}>`}`;
}

export const HELP_FLAG: HelpRow = ['--help', 'Show this help.'];

export function helpRow(option: Option): HelpRow {
  const { flag, variable, summary } = option;
  const alternative = flag === undefined || variable === undefined ? '' : ` [${variable}]`;
  return [usageOf(option), `${summary}${alternative} Default: ${describeDefault(option)}.`];
}
