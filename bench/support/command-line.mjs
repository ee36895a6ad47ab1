import { basename } from 'node:path';
import { parseArgs } from 'node:util';

/**
 * Returns the options, and the named `backends` or else all of them. `defaults` has a number for each option, false
 * for a switch, or the choices for a list. It exits after --help, and with code 64 on invalid input.
 */
export function readCommandLine(defaults = {}, backends = []) {
  const entries = Object.entries(defaults);
  const usage = [
    `Usage: npm run bench -- ${basename(process.argv[1], '.mjs')}`,
    ...backends.map((name) => `[${name}]`),
    ...entries.map(([name, value]) => (value === false ? `[--${name}]` : `[--${name}=${value}]`)),
  ].join(' ');
  if (process.argv.includes('--help')) {
    console.log(usage);
    process.exit(0);
  }
  try {
    const options = entries.map(([name, value]) => [name, { type: value === false ? 'boolean' : 'string' }]);
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: Object.fromEntries(options),
    });
    const unknown = positionals.find((name) => !backends.includes(name));
    if (unknown !== undefined) throw new Error(`Unexpected argument "${unknown}".`);
    const flags = { ...defaults, backends: positionals.length > 0 ? positionals : backends };
    for (const [name, value] of Object.entries(values))
      flags[name] = value === true || valueOf(name, value, defaults[name]);
    return flags;
  } catch (error) {
    console.error(`${error.message}\n${usage}`);
    return process.exit(64);
  }
}

function valueOf(name, text, byDefault) {
  if (!Array.isArray(byDefault)) return numberOf(name, text, Number.isInteger(byDefault));
  const chosen = text.split(',');
  if (chosen.every((choice) => byDefault.includes(choice))) return chosen;
  throw new Error(`Expected --${name} to be among ${byDefault.join(', ')}, but got "${text}".`);
}

function numberOf(name, text, isCount) {
  const number = Number(text);
  if (number > 0 && (isCount ? Number.isInteger(number) : Number.isFinite(number))) return number;
  throw new Error(
    `Expected --${name} to be ${isCount ? 'an integer' : 'a number'} above 0, but got "${text}".`,
  );
}

/** Returns a signal that aborts on SIGINT or SIGTERM, so that an interrupted run can still close its testbed. */
export function interruption() {
  const controller = new AbortController();
  // Ctrl-C arrives twice: from the terminal, and from run.mjs.
  for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => controller.abort());
  return controller.signal;
}
