// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { BOARD_OPTIONS } from '../../lib/bull-board/bull-board-queues.js';
import { COMMANDS } from '../../lib/cli/command-list.js';
import { COMMON_OPTIONS } from '../../lib/cli/options.js';
import * as events from '../../lib/events/index.js';
import { QUEUED_EVENT_OPTIONS } from '../../lib/listeners/queued-event-options.js';
import { VARIABLE_OPTIONS } from '../../lib/module/configuration/inspect-environment.js';
import type { Option } from '../../lib/module/configuration/option.js';
import { variablesOf } from '../../lib/module/configuration/variables.js';
import { WORKER_OPTIONS } from '../../lib/module/configuration/worker-options.js';
import { librarySources, matches, pages, withoutCodeBlocks } from './pages.js';

/** The changelog documents nothing, and it may name what was removed. The API reference is generated from the code. */
const docs = pages.filter(({ path }) => path !== 'CHANGELOG.md' && path !== 'docs/reference/api.md');
const sources = librarySources();

const COMMAND_LINE = /(?:npx kinetis-queue|dist\/worker\S*) ([^`|#\n]*)/g;

const inLibrary = (pattern: RegExp, within = 'lib/'): string[] =>
  sources.filter(({ path }) => path.startsWith(within)).flatMap(({ text }) => matches(text, pattern));

const loadedCommands = await Promise.all(COMMANDS.map(({ load }) => load()));
const options: readonly Option<unknown>[] = [
  ...VARIABLE_OPTIONS,
  ...Object.values(WORKER_OPTIONS),
  ...Object.values(COMMON_OPTIONS),
  ...loadedCommands.flatMap((command) => Object.values<Option<unknown>>(command.options)),
];
const errorCodes = inLibrary(/readonly code(?:: string)? = '([A-Z]+_[A-Z_]+)'/g);
const variables = VARIABLE_OPTIONS.flatMap((option) => variablesOf(option));
const flags = options.flatMap(({ flag }) => (flag === undefined ? [] : `--${flag}`));
const commands = COMMANDS.map(({ name }) => name);
const logEvents = inLibrary(/'((?:job|worker)\.[a-z]+(?:-[a-z]+)*)'/g);
const telemetryNames = inLibrary(/'((?:messaging|kinetis_queue|error)\.[\w.]+)'/g, 'lib/telemetry/');

describe('the docs mention', () => {
  const text = docs.map((page) => page.text).join('\n');
  const quoted = matches(withoutCodeBlocks(text), /`[^`\n]+`|^#+ .*/gm).join('\n');
  const commandLines = matches(text, COMMAND_LINE).join('\n');
  const mentions = (name: string) =>
    new RegExp(`(?<![\\w.-])${name.replaceAll('.', '\\.')}(?![\\w-]|\\.\\w)`).test(
      `${quoted}\n${commandLines}`,
    );

  test.each(
    Object.entries({
      'error code': errorCodes,
      'log event': logEvents,
      'environment variable': variables,
      flag: flags,
      'CLI command': commands,
      'metric and attribute': telemetryNames,
      'event class': Object.keys(events).filter((name) => name.startsWith('Job') && name !== 'JobEvent'),
      'failure cause': inLibrary(/type FailureCause =([^;]+);/g).flatMap((union) =>
        matches(union, /'([a-z-]+)'/g),
      ),
      'option of the dashboard': Object.keys(BOARD_OPTIONS.entries),
      'option of a queued listener': Object.keys(QUEUED_EVENT_OPTIONS),
      'option of OpenTelemetry': inLibrary(/readonly (\w+)\?:/g, 'lib/telemetry/open-telemetry.options.ts'),
    }),
  )('every %s', (_, names: readonly string[]) => {
    expect(names).not.toEqual([]);
    expect([...new Set(names)].filter((name) => !mentions(name))).toEqual([]);
  });
});

describe('the library has', () => {
  const external = docs
    .flatMap(({ text }) => matches(text, /<!-- external names: (.*) -->/g))
    .flatMap((list) => list.split(' '));

  /** What `find` finds in the pages, except known names and those in any `<!-- external names: … -->`. */
  function unknown(find: (text: string) => string[], known: readonly string[]): string[] {
    return docs.flatMap(({ path, text }) => {
      return [...new Set(find(text))]
        .filter((name) => !known.includes(name) && !external.includes(name))
        .map((name) => `${path}: ${name}`);
    });
  }
  const inProse = (pattern: RegExp) => (text: string) => matches(withoutCodeBlocks(text), pattern);

  test('every error code and environment variable that the docs mention', () => {
    const ofConnection = VARIABLE_OPTIONS.map(
      ({ variable = '' }) => new RegExp(`^${variable.replace('<NAME>', '\\w+')}$`),
    );
    const find = (text: string) =>
      inProse(/(?:`|^#+ )([A-Z]+(?:_[A-Z]+)+)(?=[`=]|$)/gm)(text).filter(
        (name) =>
          !/^(KINETIS|SAMPLE|NODE|AWS|ER)_/.test(name) && !ofConnection.some((pattern) => pattern.test(name)),
      );
    expect(unknown(find, [...errorCodes, ...variables])).toEqual([]);
  });

  test('every log event that the docs mention', () => {
    expect(unknown(inProse(/`((?:job|worker)\.(?![jt]s`)[a-z-]+)`/g), logEvents)).toEqual([]);
  });

  test('every metric and attribute that the docs mention', () => {
    expect(unknown(inProse(/`((?:messaging|kinetis_queue)\.[\w.]+)`/g), telemetryNames)).toEqual([]);
  });

  test('every command and flag on the command lines of the docs', () => {
    const firstWords = commands.map((name) => name.replace(/ .*/, ''));
    const find = (text: string) => [
      ...matches(text, /npx kinetis-queue ([a-z][\w:-]*)/g),
      ...matches(text, COMMAND_LINE).flatMap((line) => matches(line, /--[a-z-]+/g)),
    ];
    expect(unknown(find, [...firstWords, ...flags, '--help'])).toEqual([]);
  });
});
