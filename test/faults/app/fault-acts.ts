import { Injectable } from '@nestjs/common';
import { HistoryWriter } from '../history/history-writer.js';
import { faultVariable } from './fault-environment.js';
import { EXITS } from './job-plan.js';
import { firstTimes } from './once.js';

/** More than the memory limit of an isolated job. */
const LEAK_BYTES = 500_000_000;

const blockFor = (ms: number): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

/** Faults that a job causes in its own process. Each is recorded before it happens. */
@Injectable()
export class FaultActs {
  readonly #folder = faultVariable('FAULT_FOLDER');
  readonly #blockMs = Number(faultVariable('FAULT_BLOCK_MS'));
  readonly #leaked: Buffer[] = [];
  #number = 0;

  constructor(private readonly history: HistoryWriter) {}

  die(job: number | string): void {
    if (!firstTimes(this.#folder, `dies-${job}`, 1)) return;
    this.#fault('killed');
    process.kill(process.pid, 'SIGKILL');
  }

  exit(job: number): void {
    if (!firstTimes(this.#folder, `exits-${job}`, EXITS)) return;
    this.#fault('exited');
    process.exit(3);
  }

  block(job: number): void {
    if (!firstTimes(this.#folder, `blocks-${job}`, 1)) return;
    const number = this.#fault('blocked');
    blockFor(this.#blockMs);
    this.history.write({ kind: 'healed', number });
  }

  hang(job: number): void {
    if (!firstTimes(this.#folder, `hangs-${job}`, 1)) return;
    this.history.write({ kind: 'child-hangs', child: process.pid });
    blockFor(Infinity);
  }

  /** Never returns. */
  ruinChild(kind: string): void {
    const { history } = this;
    history.write({ kind: 'fault', fault: 'child-died', of: history.name, number: 0, child: process.pid });
    if (kind === 'child-exits') process.exit(3);
    if (kind === 'child-segfaults') process.kill(process.pid, 'SIGSEGV');
    if (kind === 'child-leaks') this.#leaked.push(Buffer.alloc(LEAK_BYTES, 1));
    blockFor(Infinity);
  }

  #fault(fault: 'killed' | 'exited' | 'blocked'): number {
    this.#number += 1;
    this.history.write({ kind: 'fault', fault, of: this.history.name, number: this.#number });
    return this.#number;
  }
}
