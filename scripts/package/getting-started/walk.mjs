import { join } from 'node:path';
import { freePort } from '../../../test/support/network/free-port.mjs';
import { untilListening } from './listening.mjs';
import { missingLine } from './printed.mjs';
import { addMembers, changeFile, readerEnvironment, withValues, writePageFile } from './project.mjs';
import { Terminal } from './terminal.mjs';

/** Runs the steps of the guide, and compares their output with what the guide shows. */
export class Walk {
  /** Every command so far. */
  commands = [];
  #folder;
  #commonJs;
  #port;
  /** Overrides for values in the guide's .env. */
  #overrides = {};
  #terminals = new Map();
  #lastOutput = '';

  constructor(folder, { commonJs }) {
    this.#folder = folder;
    this.#commonJs = commonJs;
  }

  /** Runs the steps whose conditions are all in `holding`. `overrides` replaces values in the guide's .env. */
  async follow(steps, holding, overrides = {}) {
    this.#port ??= String(await freePort());
    this.#overrides = overrides;
    for (const step of steps) {
      if (!step.conditions.every((condition) => holding.includes(condition))) continue;
      try {
        await this.#do(step);
      } catch (error) {
        const what = [step.verb, step.name].filter(Boolean).join(' ');
        throw new Error(`"${step.section}", ${what}: ${error.message}`, { cause: error });
      }
    }
  }

  /** Stops the commands that are still running. */
  async end() {
    for (const name of this.#terminals.keys()) await this.#stop({ name });
  }

  #do(step) {
    switch (step.verb) {
      case 'run':
        return this.#run(step);
      case 'start':
        return this.#start(step);
      case 'stop':
        return this.#stop(step);
      case 'prints':
        return this.#prints(step);
      case 'file':
      case 'write':
        return this.#write(step);
      case 'changes':
        return changeFile(this.#folder, step);
      default:
        return addMembers(this.#folder, step);
    }
  }

  async #run({ text }) {
    this.#lastOutput = '';
    for (const command of text.split('\n')) {
      if (command.includes('localhost:3000')) await untilListening(this.#port);
      const terminal = this.#open(command);
      if (terminal === null) continue;
      const code = await terminal.end();
      if (code !== 0) throw new Error(`${command} exited with ${code}:\n${terminal.output.slice(-4_000)}`);
      this.#lastOutput += terminal.output;
    }
  }

  #start({ name, text }) {
    this.#terminals.set(name, this.#open(`exec ${text}`));
  }

  async #stop({ name }) {
    const code = await this.#terminals.get(name).interrupt();
    this.#terminals.delete(name);
    if (name === 'worker' && code !== 0)
      throw new Error(`Expected the worker to exit with code 0, but got ${code}.`);
  }

  async #prints({ name, text }) {
    if (name === undefined) {
      const line = missingLine(text, this.#lastOutput);
      if (line !== null) throw new Error(`Expected "${line}", but got:\n${this.#lastOutput}`);
    } else {
      const accept = (output) => missingLine(text, output) === null;
      await this.#terminals.get(name).until(`"${text}"`, accept);
    }
  }

  #write({ name, text }) {
    const content = name === '.env' ? withValues(text, this.#overrides) : text;
    return writePageFile(this.#folder, { name, text: content }, this.#commonJs);
  }

  /** Starts a command. Returns null for `cd`, which only changes the folder. */
  #open(typed) {
    const command = typed.replace('localhost:3000', `localhost:${this.#port}`);
    const env = { ...readerEnvironment(), PORT: this.#port, npm_config_yes: 'true' };
    const terminal = command.startsWith('cd ') ? null : new Terminal(command, { cwd: this.#folder, env });
    if (terminal === null) this.#folder = join(this.#folder, command.slice(3));
    this.commands.push(typed);
    return terminal;
  }
}
