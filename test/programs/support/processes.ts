import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

export interface RunningProcess {
  readonly pid: number;
  readonly parent: number;
  readonly name: string;
  /** Unlike the pid, it is never reused. */
  readonly identity: string;
}

/** A process can end, or belong to another user. */
function ifPossible<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Leaves out zombies, because a container may have no init process that reaps them. */
function runningProcesses(): RunningProcess[] {
  return readdirSync('/proc').flatMap((pid) => {
    const stat = ifPossible(() => /^\d+ \((.*)\) (.*)/s.exec(readFileSync(`/proc/${pid}/stat`, 'utf8')));
    if (!/^\d+$/.test(pid) || !stat) return [];
    const fields = stat[2].split(' ');
    const [state, parent, startTime] = [fields[0], fields[1], fields[19]];
    if (state === 'Z') return [];
    return { pid: Number(pid), parent: Number(parent), name: stat[1], identity: `${pid} ${startTime}` };
  });
}

/** The processes that were started in a test's folder, and their descendants, even after they were orphaned. */
export class Processes {
  readonly #seen = new Set<string>();

  constructor(private readonly folder: string) {}

  list(): RunningProcess[] {
    const all = runningProcesses();
    const isOurs = ({ pid, identity }: RunningProcess) =>
      this.#seen.has(identity) || ifPossible(() => readlinkSync(`/proc/${pid}/cwd`)) === this.folder;
    const found = new Set(all.filter(isOurs));
    // The loop also visits the children that it adds.
    for (const { pid, identity } of found) {
      this.#seen.add(identity);
      for (const child of all.filter(({ parent }) => parent === pid)) found.add(child);
    }
    return [...found];
  }

  /** Returns how many processes were running. */
  signalAll(signal: NodeJS.Signals): number {
    const running = this.list();
    for (const { pid } of running) ifPossible(() => process.kill(pid, signal));
    return running.length;
  }
}

export function peakMemoryMb(pid: number): number {
  return Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) / 1_024;
}
